use ottla_base::time::Now;
use ottla_client::LinkEvent;
use ottla_log::MemoryStore;
use ottla_record::Compressors;
use ottla_sim::{Program, ProgramEvent, World, WorldConfig};

use super::*;
use crate::{MomentKind, Subject, nodes};

const AT: &str = "--bootstrap-server localhost:9092";

/// A page that is attached to a simulated cluster: its links are links of that world.
#[derive(Clone, Debug)]
struct Page {
    attached: Attached,
    lines: Vec<Line>,
}

enum Said {
    By(Input),
    Node(Vec<Feed>),
}

impl Program for Page {
    type Input = Said;

    fn handle(&mut self, now: Now, _compressors: &Compressors, event: ProgramEvent<Said>) {
        self.attached.advance(now.monotonic.0);
        match event {
            ProgramEvent::Link(event) => {
                let (LinkEvent::Opened(link)
                | LinkEvent::Received(link, _)
                | LinkEvent::Closed(link, _)) = &event;
                let line = self.lines[link.0 as usize];
                self.attached.arrive(
                    line,
                    match event {
                        LinkEvent::Opened(_) => LinkEvent::Opened(line.1),
                        LinkEvent::Received(_, frame) => LinkEvent::Received(line.1, frame),
                        LinkEvent::Closed(_, reason) => LinkEvent::Closed(line.1, reason),
                    },
                );
            }
            ProgramEvent::Input(Said::By(input)) => self.attached.input(input),
            ProgramEvent::Input(Said::Node(news)) => self.attached.hear(news),
            ProgramEvent::Tick => {}
        }
        self.attached.advance(now.monotonic.0);
    }

    fn deadline(&self) -> Option<Instant> {
        self.attached.next_event_at().map(Instant)
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        let effects = self.attached.take_effects().into_iter();
        let own = effects.map(|(line, effect)| {
            if matches!(effect, LinkEffect::Open { .. }) {
                self.lines.push(line);
            }
            let link = LinkId(self.lines.iter().rposition(|own| *own == line).unwrap() as u64);
            match effect {
                LinkEffect::Open { target, .. } => LinkEffect::Open { link, target },
                LinkEffect::Send { frame, .. } => LinkEffect::Send { link, frame },
                LinkEffect::Close { .. } => LinkEffect::Close { link },
            }
        });
        own.collect()
    }
}

struct Scene {
    world: World<MemoryStore, Page>,
    page: ProcessId,
}

impl Scene {
    fn new() -> Self {
        let mut world = World::new(WorldConfig {
            seed: 3,
            ..WorldConfig::default()
        });
        nodes::start(&mut world, nodes::NodeLayout::Combined(3));

        let attached = Attached::new(1, world.now().wall);
        let page = world.spawn(Page {
            attached,
            lines: Vec::new(),
        });
        let mut scene = Self { world, page };
        scene.until("it sees the brokers", |view| {
            view.brokers.iter().filter(|one| one.is_running).count() == 3
        });
        scene
    }

    fn attached(&self) -> &Attached {
        &self.world.program(self.page).unwrap().attached
    }

    /// Runs the world and delivers the node's feed until the view meets a condition.
    fn until(&mut self, what: &str, is_so: impl Fn(&View) -> bool) -> View {
        for _ in 0..600 {
            let next = Instant(self.world.now().monotonic.0 + 50_000);
            self.world.run_until(next);
            let of_node = self
                .world
                .take_traces()
                .into_iter()
                .filter(|(_, host, _)| *host == 1);
            let news = of_node.map(|(_, _, event)| Feed::Happened { at_ms: 0, event });
            let news = news.collect();
            self.world.tell(self.page, Said::Node(news));

            let view = self.attached().view();
            if is_so(&view) {
                return view;
            }
        }
        panic!("{what}: {:#?}", self.attached().view());
    }

    fn type_in(&mut self, text: &str) {
        self.world.tell(
            self.page,
            Said::By(Input::Line {
                terminal: 0,
                text: text.to_owned(),
            }),
        );
    }

    fn run(&mut self, command: &str) {
        self.type_in(command);
        self.until(command, |view| {
            view.terminals[0].running.is_none() && view.terminals[0].exit_code == Some(0)
        });
    }
}

fn cells(view: &View) -> Vec<(i32, Vec<&str>)> {
    let replicas = view
        .topics
        .iter()
        .filter(|topic| !topic.internal)
        .flat_map(|topic| &topic.partitions);
    let replicas = replicas.flat_map(|partition| &partition.replicas);
    replicas
        .map(|replica| {
            (
                replica.broker,
                replica
                    .cells
                    .iter()
                    .map(|cell| cell.value.as_str())
                    .collect(),
            )
        })
        .collect()
}

#[test]
fn a_cluster_elsewhere_is_seen_used_and_survives_a_broker() {
    let mut scene = Scene::new();
    scene.run(&format!(
        "kafka-topics.sh --create {AT} --topic t --replica-assignment 2:3:1"
    ));
    scene.type_in(&format!("kafka-console-producer.sh {AT} --topic t"));
    scene.until("it runs", |view| view.terminals[0].running.is_some());
    scene.type_in("one");

    let view = scene.until("all replicas have it", |view| {
        cells(view) == [(2, vec!["one"]), (3, vec!["one"]), (1, vec!["one"])]
    });
    let before_us = view.now_us;
    assert_eq!(view.topics[0].partitions[0].leader, 2);

    let frames = scene.attached().playground().history().frames;
    assert!(
        frames
            .iter()
            .any(|said| said.flight.api == "Produce" && said.says == "t-0 ×1"),
        "{frames:?}"
    );

    // The killed leader is not the node that served the page.
    scene.world.crash_host(2);
    let view = scene.until("another leads", |view| {
        view.topics
            .first()
            .is_some_and(|topic| topic.partitions[0].leader == 3)
    });
    scene.type_in("two");

    // The dead broker's replica is shown as it was last seen.
    let all = [
        (2, vec!["one"]),
        (3, vec!["one", "two"]),
        (1, vec!["one", "two"]),
    ];
    scene.until("it goes on", |view| cells(view) == all);
    assert!(
        view.brokers
            .iter()
            .any(|broker| broker.id == 2 && !broker.is_running),
        "{view:?}"
    );

    let moments = scene.attached().timeline().moments;
    let happened = |kind: MomentKind, what: &str| {
        moments
            .iter()
            .any(|moment| moment.kind == kind && moment.what == what)
    };
    assert!(
        happened(MomentKind::Election, "t-0 → 3") && happened(MomentKind::Fault, "broker 2"),
        "{moments:?}"
    );

    scene
        .world
        .tell(scene.page, Said::By(Input::EndOfInput { terminal: 0 }));
    scene.until("it has ended", |view| view.terminals[0].running.is_none());
    scene.run(&format!(
        "kafka-console-consumer.sh {AT} --topic t --group g --from-beginning --max-messages 2"
    ));

    let view = scene.until("the group is seen", |view| {
        view.groups.iter().any(|group| group.offsets.len() == 1)
    });
    assert_eq!(
        (
            view.groups[0].offsets[0].committed,
            view.groups[0].offsets[0].lag
        ),
        (2, 0)
    );

    // Earlier views stay available.
    let page = &mut scene.world.program_mut(scene.page).unwrap().attached;
    page.seek(before_us);
    assert_eq!(cells(&page.view())[0], (2, vec!["one"]));
    page.follow();
    assert_eq!(page.view().topics, view.topics);
}

#[test]
fn things_are_known_as_far_as_a_client_can_know_them() {
    let mut scene = Scene::new();
    scene.run(&format!(
        "kafka-topics.sh --create {AT} --topic t --partitions 1 --replication-factor 3"
    ));
    scene.run(&format!(
        "kafka-verifiable-producer.sh {AT} --topic t --max-messages 3"
    ));
    scene.until("records", |view| {
        cells(view).iter().all(|(_, cells)| cells.len() == 3)
    });

    let look = |subject: Subject| {
        scene
            .attached()
            .playground()
            .inspect(&subject)
            .map(|detail| detail.title)
    };
    let topic = || "t".to_owned();
    assert_eq!(look(Subject::Broker(2)), Some("broker 2".into()));
    assert_eq!(
        look(Subject::Partition {
            topic: topic(),
            index: 0
        }),
        Some("t-0".into())
    );

    assert_eq!(
        look(Subject::Record {
            topic: topic(),
            partition: 0,
            offset: 2
        }),
        Some("t-0 @2".into())
    );
    assert_eq!(
        look(Subject::Record {
            topic: topic(),
            partition: 0,
            offset: 3
        }),
        None
    );

    let frames = scene.attached().playground().history().frames;
    assert_eq!(
        look(Subject::Frame(frames[0].flight.number)),
        Some(frames[0].flight.api.clone())
    );
}

#[test]
fn a_node_that_is_lost_goes_once() {
    let mut scene = Scene::new();
    scene.world.crash_host(1);
    scene.world.program_mut(scene.page).unwrap().attached.lose();
    let ends = scene.world.now().monotonic.0 + 15_000_000;
    let view = scene.until("the others have given it up", |view| view.now_us >= ends);
    assert_eq!(
        view.brokers
            .iter()
            .map(|broker| broker.is_running)
            .collect::<Vec<_>>(),
        [false, true, true]
    );

    let moments = scene.attached().timeline().moments;
    let faults = moments
        .iter()
        .filter(|moment| moment.kind == MomentKind::Fault);
    assert_eq!(
        faults
            .map(|moment| moment.what.as_str())
            .collect::<Vec<_>>(),
        ["broker 1"]
    );
}

#[test]
fn a_tool_prints_its_answer_when_that_arrives() {
    let mut scene = Scene::new();
    scene.type_in(&format!("kafka-topics.sh --create {AT} --topic t"));
    let view = scene.until("the topic is drawn", |view| !view.topics.is_empty());
    assert_eq!(
        view.terminals[0].lines.last().unwrap().text,
        "Created topic t."
    );
}
