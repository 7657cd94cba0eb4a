//! The topology of every example.
#![expect(dead_code, reason = "each example has a `main`")]

#[path = "../../examples/bank.rs"]
mod bank;
#[path = "../../examples/joins.rs"]
mod joins;
#[path = "../../examples/processor.rs"]
mod processor;
#[path = "../../examples/windows.rs"]
mod windows;
#[path = "../../examples/word_count.rs"]
mod word_count;

use crate::site::{shared, start, until};

#[test]
fn word_count() {
    for site in shared() {
        site.create(&["lines", "word-counts"], 3);
        site.write("lines", &["to be or", "not To be"]);
        let config =
            site.config("word-count", "a").set("statestore.cache.max.bytes", 0).set("num.stream.threads", 2);
        let streams = start(word_count::topology(), &config);
        site.expect("word-counts", &["to 1", "be 1", "or 1", "not 1", "to 2", "be 2"]);
        streams.close().unwrap();
    }
}

#[test]
fn windows() {
    for site in shared() {
        site.create(&["clicks", "tumbling", "hopping", "sliding", "sessions"], 2);
        site.write("clicks", &["ann=101", "ann=112", "ann=108", "ann=200", "ann=102"]);
        let streams = start(windows::topology(), &site.config("windows", "a"));
        site.expect("tumbling", &["ann 100000..110000 2", "ann 110000..120000 1"]);
        site.expect("hopping", &["ann 90000..110000 1", "ann 100000..120000 3", "ann 110000..130000 1"]);
        site.expect("sliding", &["ann 91000..101000 1", "ann 102000..112000 2", "ann 108001..118001 1"]);
        site.expect("sessions", &["ann 101000..112000 3"]);
        streams.close().unwrap();
    }
}

#[test]
fn joins() {
    for site in shared() {
        site.create(&["orders", "payments", "products", "parcels", "addresses"], 2);
        site.create(&["customers"], 3);
        site.create(&["cities"], 4);
        site.write("products", &["p1=tea", "p2=rice"]);
        site.write("cities", &["Prague=Czechia", "Seoul=Korea"]);
        site.write("customers", &["ann=Prague", "bo=Seoul", "cy=Seoul"]);
        let streams = start(joins::topology(), &site.config("joins", "a"));
        site.expect("addresses", &["Prague, Czechia", "Seoul, Korea", "Seoul, Korea"]);
        site.write(
            "orders",
            &[r#"1={"customer":"bo","product":"p1"}"#, r#"2={"customer":"di","product":"p2"}"#],
        );
        site.write("payments", &["2=card", "1=cash"]);
        site.expect("parcels", &["tea to Seoul", "rice to nowhere"]);
        streams.close().unwrap();
    }
}

#[test]
fn processor() {
    for site in shared() {
        site.create(&["signals", "alarms"], 2);
        site.write("signals", &["pump=1", "fan=1"]);
        let streams = start(processor::topology(), &site.config("watchdog", "a"));
        site.expect("alarms", &["pump is silent", "fan is silent"]);
        streams.close().unwrap();
    }
}

#[test]
fn bank() {
    for site in shared() {
        site.create(&["transfers", "bad-transfers"], 2);
        site.write("transfers", &["ann=50", "ann=plenty", "ann=-8"]);
        site.write("transfers", &["7"]);
        let streams = start(bank::topology(), &bank::carefully(site.config("bank", "a")));
        site.expect("bad-transfers", &["plenty", "7"]);
        let balances = streams.stores().key_value("balances").unwrap();
        until(|| balances.get(&"ann".to_owned()) == Ok(Some(42_i64)));
        streams.close().unwrap();
    }
}
