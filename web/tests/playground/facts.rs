//! Goals, captions and pictures say what the cluster has done.

use ottla_web::caption::Caption;
use ottla_web::i18n::Lang;
use ottla_web::playground::parts::Card;
use ottla_web::playground::{Session, Sheet, type_lines};

use crate::{begin, lesson, say, screens};

const AT: &str = "--bootstrap-server localhost:9092";

/// A lesson in which the solutions of so many goals were typed.
fn solved_up_to(number: u8, goals: usize) -> Session {
    let lesson = lesson(number);
    let mut session = begin(&lesson);
    type_lines(&mut session, &lesson.solution[..lesson.parts[goals - 1]]);
    session
}

/// The class and the English words of each card in the picture, one on each line.
fn picture(session: &Session) -> String {
    fn lines(cards: &[Card]) -> String {
        let line = |card: &Card| {
            let [title, note] = [&card.title, &card.note].map(|phrase| phrase.text(false));
            format!(
                "{}|{title}|{note}\n{}",
                card.class.trim(),
                lines(&card.cards)
            )
        };
        cards.iter().map(line).collect()
    }
    let playground = session.playground();
    lines(
        &playground
            .annotations(&session.view(), Sheet::default())
            .cards,
    )
}

#[test]
fn a_goal_says_when_it_is_out_of_reach_and_undo_brings_it_back() {
    let mut session = solved_up_to(3, 1);
    let is_stuck = |session: &Session| session.view().progress.unwrap().is_stuck;
    let alter = format!("kafka-topics.sh {AT} --alter --topic exam-topic --partitions 5");
    say(&mut session, &["^C", &alter]);
    assert!(is_stuck(&session));
    assert!(session.undo(0) && !is_stuck(&session));
}

#[test]
fn a_record_is_out_of_reach_once_its_group_has_jumped_over_it() {
    let mut session = solved_up_to(16, 2);
    let is_stuck = |session: &Session| session.view().progress.unwrap().is_stuck;
    assert!(!is_stuck(&session));
    let consume = format!("kafka-console-consumer.sh {AT} --topic events --group late");
    say(&mut session, &["^C", &consume, "+10", "^C"]);
    assert!(is_stuck(&session));
}

#[test]
fn the_caption_tells_of_the_newest_consumer() {
    let mut session = solved_up_to(1, 2);
    let consume = format!("kafka-console-consumer.sh {AT} --topic exam-topic --from-beginning");
    say(&mut session, &["#2", &consume]);
    let caption = Caption::new(Lang::En, &session.view(), None);
    assert_eq!(caption.sentence, "Read 5 records from offset 0 on");
}

#[test]
fn a_machine_without_power_has_no_page_cache_and_copies_stay_counted() {
    let mut session = solved_up_to(31, 4);
    let consume = format!("kafka-console-consumer.sh {AT} --topic logs --from-beginning");
    let produce = format!("echo unlucky | kafka-console-producer.sh {AT} --topic logs");
    say(&mut session, &["#2", &consume, "#1", &produce]);
    let copies = |session: &Session| {
        let picture = picture(session);
        let line = picture.lines().find(|line| line.contains("= 2 ×"));
        line.unwrap().to_owned()
    };
    let before = copies(&session);
    assert!(!before.contains(" 0 B"), "{before}");

    say(&mut session, &["sim unplug broker 1"]);
    assert_eq!(copies(&session), before);
    let picture = picture(&session);
    let cache = &picture[picture.find("Page cache").unwrap()..picture.find("|Disk|").unwrap()];
    assert!(
        cache.contains("lost|3") && !cache.contains("kept|"),
        "{cache}"
    );
}

#[test]
fn the_controller_stays_where_it_has_moved() {
    let mut session = solved_up_to(32, 4);
    let get = "clear; zookeeper-shell.sh localhost:2181 get /controller; zookeeper-shell.sh localhost:2181 get /controller_epoch";
    say(&mut session, &[get]);
    let screens = screens(&session);
    assert!(
        screens.contains(r#""brokerid":2"#) && screens.contains("0: 2\n"),
        "{screens}"
    );

    let picture = picture(&session);
    assert!(picture.contains("/controller|brokerid: 2"), "{picture}");
    assert!(picture.contains("/controller_epoch|2"), "{picture}");
    let places = picture
        .lines()
        .filter_map(|line| line.split_once("|@")?.1.split('|').next());
    let places = Vec::from_iter(places);
    assert!(
        places.len() > 1 && places.windows(2).all(|two| two[0] != two[1]),
        "{picture}"
    );
}

#[test]
fn a_topology_has_only_the_nodes_of_its_code() {
    let session = solved_up_to(33, 3);
    let application = session.view().applications.remove(0);
    assert_eq!(application.subtopologies[0].chains, [["table"]]);
}

#[test]
fn the_brokers_default_for_partitions_reaches_a_new_topic() {
    let mut session = begin(&lesson(100));
    let edit = "sed -i s/num.partitions=1/num.partitions=4/ config/server.properties";
    let create = format!("kafka-topics.sh {AT} --create --topic t");
    say(
        &mut session,
        &[edit, "docker restart kafka-1", "+10", &create],
    );
    assert_eq!(
        session.view().topics[0].partitions.len(),
        4,
        "{}",
        screens(&session)
    );
}
