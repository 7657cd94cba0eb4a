//! Tests of faults of brokers, clients and the network, and of how the cluster recovers.

use super::*;

#[test]
fn another_replica_leads_when_the_leader_is_killed_and_nothing_acknowledged_is_lost() {
    let mut playground = produced(7);
    let before = partition(&playground);
    operate(&mut playground, before.leader, Operation::Kill, 5);
    let after = partition(&playground);
    assert_ne!(after.leader, before.leader);
    assert_eq!(after.leader_epoch, before.leader_epoch + 1);
    assert_eq!(isr(&playground).len(), 2);

    say(&mut playground, "two", 3);
    assert_eq!(
        values(&playground, before.leader),
        ["one"],
        "the log of who is down is as it was left"
    );

    operate(&mut playground, before.leader, Operation::Start, 10);
    assert_eq!(isr(&playground), [1, 2, 3]);
    for broker in 1..=3 {
        assert_eq!(
            values(&playground, broker),
            ["one", "two"],
            "broker {broker}: {}",
            screen(&playground)
        );
    }
}

#[test]
fn a_follower_that_stands_still_leaves_the_isr_and_comes_back() {
    let mut playground = produced(8);
    let before = partition(&playground);
    // Pick a follower that is not the controller, so that the others keep their controller.
    let view = playground.view();
    let is_follower = |id: &i32| {
        *id != before.leader
            && view
                .brokers
                .iter()
                .any(|broker| broker.id == *id && !broker.controller)
    };
    let follower = before
        .replicas
        .iter()
        .map(|replica| replica.broker)
        .find(is_follower)
        .unwrap();

    operate(&mut playground, follower, Operation::Pause, 0);
    say(&mut playground, "two", 15);
    assert_eq!(isr(&playground).len(), 2);
    assert_eq!(values(&playground, follower), ["one"]);
    let shown = playground
        .view()
        .brokers
        .into_iter()
        .find(|broker| broker.id == follower)
        .unwrap();
    assert!(shown.is_running && shown.is_paused && shown.is_fenced);

    operate(&mut playground, follower, Operation::Resume, 10);
    assert_eq!(isr(&playground), [1, 2, 3]);
    assert_eq!(values(&playground, follower), ["one", "two"]);
}

#[test]
fn a_leader_that_is_cut_off_is_replaced_and_follows_once_it_is_back() {
    let mut playground = produced(9);
    let before = partition(&playground);
    operate(&mut playground, before.leader, Operation::CutOff, 20);
    let after = partition(&playground);
    assert_ne!(after.leader, before.leader);
    assert_ne!(controller(&playground), before.leader);

    say(&mut playground, "two", 5);
    assert_eq!(values(&playground, before.leader), ["one"]);
    let shown = playground
        .view()
        .brokers
        .into_iter()
        .find(|broker| broker.id == before.leader)
        .unwrap();
    assert!(shown.is_running && shown.is_cut_off);

    operate(&mut playground, before.leader, Operation::Reconnect, 15);
    assert_eq!(isr(&playground), [1, 2, 3]);
    for broker in 1..=3 {
        assert_eq!(
            values(&playground, broker),
            ["one", "two"],
            "broker {broker}: {}",
            screen(&playground)
        );
    }
}

#[test]
fn another_controller_takes_over_when_the_active_one_is_killed() {
    let mut playground = Playground::new(10);
    let before = controller(&playground);
    operate(&mut playground, before, Operation::Kill, 5);
    let after = controller(&playground);
    assert_ne!(after, before);

    let create =
        format!("kafka-topics.sh --create --topic exam-topic --bootstrap-server {EVERYBODY}");
    say(&mut playground, &create, 5);
    assert!(
        screen(&playground).contains("Created topic exam-topic."),
        "{}",
        screen(&playground)
    );
}

#[test]
fn brokers_are_killed_stopped_paused_cut_off_and_started_from_the_terminal() {
    let mut playground = Playground::new(11);
    let of = |playground: &Playground, id: usize| playground.view().brokers[id - 1].clone();
    say(&mut playground, "jps -m", 0);
    assert!(screen(&playground).contains("201 Kafka /opt/kafka/config/server-2.properties"));
    say(&mut playground, "kill -9 201", 5);
    assert!(!of(&playground, 2).is_running && of(&playground, 2).is_fenced);

    say(&mut playground, "kill -9 201", 0);
    assert!(screen(&playground).contains("(201) - No such process"));
    say(
        &mut playground,
        "kafka-server-start.sh -daemon ../config/server-2.properties",
        5,
    );
    assert!(of(&playground, 2).is_running && !of(&playground, 2).is_fenced);
    assert_eq!(of(&playground, 2).process_id, 202);

    say(&mut playground, "kafka-server-stop.sh --node-id=3", 10);
    assert!(!of(&playground, 3).is_running && of(&playground, 2).is_running);
    say(&mut playground, "docker start kafka-3", 5);
    assert!(of(&playground, 3).is_running && !of(&playground, 3).is_fenced);
    say(&mut playground, "kill -STOP 202", 0);
    assert!(of(&playground, 2).is_paused);

    say(&mut playground, "kill -CONT 202", 0);
    assert!(!of(&playground, 2).is_paused);
    say(
        &mut playground,
        "docker network disconnect kafka kafka-2",
        0,
    );
    assert!(of(&playground, 2).is_cut_off && !of(&playground, 3).is_cut_off);
    say(&mut playground, "docker network connect kafka kafka-2", 0);
    assert!(!of(&playground, 2).is_cut_off);
}

#[test]
fn frames_are_seen_on_their_way_and_wait_for_who_is_cut_off() {
    let mut playground = produced(12);
    playground.input(Input::Line {
        terminal: 0,
        text: "two".into(),
    });

    let leader = partition(&playground).leader;
    let mut seen = Vec::new();
    while seen.len() < 2 {
        assert!(playground.step(playground.now_us() + 1_000_000), "{seen:?}");
        let is_new = |flight: &&FlightView| flight.kind == MessageKind::Produce && !flight.is_over;
        if let Some(flight) = playground.view().flights.iter().find(is_new)
            && seen
                .last()
                .is_none_or(|(_, _, is_response)| *is_response != flight.is_response)
        {
            seen.push((flight.from, flight.to, flight.is_response));
        }
    }

    let client = Place::Terminal(0);
    let broker = Place::Broker(leader);
    assert_eq!(seen, [(client, broker, false), (broker, client, true)]);
    operate(&mut playground, leader, Operation::CutOff, 1);
    let view = playground.view();
    let waits = |flight: &&FlightView| !flight.is_over && flight.arrives_us < view.now_us;
    assert!(
        view.flights
            .iter()
            .any(|flight| waits(&flight) && flight.api == "Fetch"),
        "{:?}",
        view.flights
    );
    assert!(view.flights.len() <= 200);
}

#[test]
fn one_direction_between_two_brokers_is_cut_and_healed() {
    let mut playground = produced(15);
    playground.input(Input::OpenTerminal { terminal: 1 });
    let sim = |playground: &mut Playground, text: &str, seconds: u64| {
        playground.input(Input::Line {
            terminal: 1,
            text: text.into(),
        });
        playground.advance(playground.now_us() + seconds * 1_000_000);
        let lines = playground.view().terminals[1].lines.clone();
        lines
            .into_iter()
            .map(|line| line.text + "\n")
            .collect::<String>()
    };

    let before = partition(&playground);
    let follower = before
        .replicas
        .iter()
        .map(|replica| replica.broker)
        .find(|id| *id != before.leader)
        .unwrap();

    // The follower's fetches are cut, and the leader waits 1.5 × `replica.lag.time.max.ms`.
    let way = format!("--from {follower} --to {}", before.leader);
    sim(&mut playground, &format!("sim cut {way}"), 0);
    say(&mut playground, "two", 50);
    assert_eq!(isr(&playground).len(), 2, "{}", screen(&playground));
    sim(&mut playground, &format!("sim heal {way}"), 20);
    assert_eq!(isr(&playground), [1, 2, 3]);
    assert!(sim(&mut playground, "sim cut --from 1 --to 9", 0).contains("there is no broker 9"));
    sim(&mut playground, "sim clock broker 1 --seconds 60", 5);
    assert!(sim(&mut playground, "sim", 0).contains("sim heal"));
}

#[test]
fn a_machine_without_power_forgets_what_was_not_synced_and_fetches_it_from_the_others() {
    let mut playground = produced(19);
    let leader = partition(&playground).leader;
    playground.input(Input::OpenTerminal { terminal: 1 });
    let mut sim = |text: String, seconds: u64| {
        playground.input(Input::Line { terminal: 1, text });
        playground.advance(playground.now_us() + seconds * 1_000_000);
        [1, 2, 3].map(|broker| values(&playground, broker).len())
    };
    let mut left = [1; 3];
    left[leader as usize - 1] = 0;
    assert_eq!(sim(format!("sim unplug broker {leader}"), 5), left);
    assert_eq!(sim(format!("sim start broker {leader}"), 10), [1; 3]);
    assert_eq!(isr(&playground), [1, 2, 3]);
}

#[test]
fn another_broker_joins_and_takes_its_share() {
    let mut playground = Playground::new(21);
    say(&mut playground, "sim add broker", 5);
    let view = playground.view();
    let last = view.brokers.last().unwrap();
    assert_eq!(
        (view.brokers.len(), last.id, last.port, last.is_fenced),
        (4, 4, 9095, false)
    );

    say(
        &mut playground,
        &CREATE.replace("--replication-factor 3", "--replication-factor 4"),
        5,
    );

    let mut isr = partition(&playground).isr;
    isr.sort_unstable();
    assert_eq!(isr, [1, 2, 3, 4], "{}", screen(&playground));
}

#[test]
fn what_is_lost_on_the_way_is_sent_again() {
    let mut playground = produced(20);
    let leader = partition(&playground).leader;
    playground.input(Input::OpenTerminal { terminal: 1 });
    let lose = |percent: u8| format!("sim lose --from clients --to {leader} --percent {percent}");
    playground.input(Input::Line {
        terminal: 1,
        text: lose(100),
    });
    say(&mut playground, "two", 10);
    assert_eq!(records(&playground).len(), 1);

    playground.input(Input::Line {
        terminal: 1,
        text: lose(50),
    });
    say(&mut playground, "three", 60);

    let known: Vec<String> = records(&playground)
        .into_iter()
        .map(|(_, value)| value)
        .collect();
    assert!(
        ["one", "two", "three"]
            .iter()
            .all(|value| known.contains(&(*value).to_owned())),
        "{known:?}"
    );
}

#[test]
fn a_client_that_is_killed_does_not_say_goodbye() {
    let mut playground = produced(16);
    playground.input(Input::OpenTerminal { terminal: 1 });
    let jps = |playground: &mut Playground, text: &str| {
        playground.input(Input::Line {
            terminal: 1,
            text: text.into(),
        });
        playground.view().terminals[1]
            .lines
            .iter()
            .map(|line| line.text.clone())
            .collect::<Vec<_>>()
    };
    let running = jps(&mut playground, "jps");
    let producer = running
        .iter()
        .find_map(|line| line.strip_suffix(" ConsoleProducer"))
        .unwrap();

    jps(&mut playground, &format!("kill -9 {producer}"));
    playground.advance(playground.now_us() + 1_000_000);
    assert_eq!(
        playground.view().terminals[0].exit_code,
        Some(137),
        "{}",
        screen(&playground)
    );
    assert!(
        !jps(&mut playground, "clear")
            .iter()
            .any(|line| line.ends_with("ConsoleProducer"))
    );
}

#[test]
fn a_frame_is_found_delayed_and_lost() {
    let mut playground = produced(17);
    playground.input(Input::Line {
        terminal: 0,
        text: "two".into(),
    });

    let on_its_way = |playground: &Playground| {
        playground
            .history()
            .frames
            .into_iter()
            .find(|said| !said.flight.is_over && said.flight.api == "Produce")
    };
    while on_its_way(&playground).is_none() {
        assert!(playground.step(playground.now_us() + 1_000_000));
    }

    let said = on_its_way(&playground).unwrap();
    assert_eq!(said.says, "exam-topic-0 ×1");
    let number = said.flight.number;
    let detail = playground.inspect(&Subject::Frame(number)).unwrap();
    let frame = detail.frame.unwrap();
    let value = frame
        .fields
        .iter()
        .find(|field| field.name == "value")
        .unwrap();
    assert_eq!(value.value, "\"two\"");
    assert_eq!(
        &frame.bytes[value.from as usize + 1..value.to as usize],
        b"two"
    );

    playground.input(Input::OpenTerminal { terminal: 1 });
    let mut type_beside = |text: String, ms: u64| {
        playground.input(Input::Line { terminal: 1, text });
        playground.advance(playground.now_us() + ms * 1_000);
        let frames = playground.history().frames;
        let own = frames
            .into_iter()
            .find(|said| said.flight.number == number)
            .unwrap();
        (own.flight.is_over, records(&playground).len())
    };
    assert_eq!(
        type_beside(format!("sim delay message {number} --ms 2000"), 1_000),
        (false, 1)
    );

    // The producer retries the batch whose response was dropped.
    assert_eq!(
        type_beside(format!("sim drop message {number}"), 4_000).1,
        2
    );
}
