//! A panic stops its table, and nothing else.

use ottla_kafka::Config;
use ottla_tests::peer::{Kind, Peer};

use crate::scene::*;

#[test]
#[ignore = "needs Python"]
fn a_panic_stops_one_table_until_it_is_added_again() {
    let broker = Peer::start(Kind::Ottla, &[]);
    let config = Config::new(&broker.bootstrap());
    let mut lake = start_lake(&broker.bootstrap(), &[]);
    lake.restart_with_failpoints("table:broken");
    let write = |topic| send(&config, [record(topic, r#"{"n":1}"#)]);
    for topic in ["sound", "broken"] {
        create_topic(&config, topic, 1);
        write(topic);
        ask(&lake, &format!("add {topic} --no-wait")).ok();
    }

    let stopped = table_when(&lake, "broken", |table| table["state"] == "stopped");
    assert!(
        stopped
            .to_string()
            .contains("panicked: the failpoint table:broken"),
        "{stopped}"
    );
    assert_eq!(stopped["rows"], 0);

    write("sound");
    table_when(&lake, "sound", |table| table["rows"] == 2);
    ask(&lake, "add broken").ok();
    assert_eq!(caught_up(&lake, "broken")["rows"], 1);
}
