//! Queries and servers that were away until something has expired.

use ottla_client::ProducerRecord;

use super::site::{AT_LEAST_ONCE, EXPIRY_MS, SHORT_TOMBSTONES, Site, event};

const SUM: &str = "CREATE TABLE total AS SELECT k, SUM(n) AS n FROM s GROUP BY k";
const USERS: &str = "CREATE TABLE users (id STRING PRIMARY KEY, n INT)
    WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON'); CREATE TABLE kept AS SELECT * FROM users";
/// A table that is kept only in stores, unlike the copy above.
const STORED_USERS: &str = "CREATE SOURCE TABLE kept (id STRING PRIMARY KEY, n INT)
    WITH (KAFKA_TOPIC='users', VALUE_FORMAT='JSON')";

/// Sums ten ones, and stops the server until the group's offsets have expired.
fn sum_and_expire(site: &mut Site) {
    site.streams(&["s"], 2, "");
    site.run(&format!("{SUM}; CREATE STREAM m AS SELECT * FROM s"));
    (0..10).for_each(|i| site.write(event("s", i % 2, [0, 1, site.now()])));
    site.until_rows("SELECT n FROM total", &[[10]]);
    site.stop(0);
    site.pass(EXPIRY_MS);
    site.write(event("s", 0, [0, 100, site.now()]));
}

#[test]
fn a_query_goes_on_where_it_was_after_its_group_has_lost_its_offsets() {
    for settings in [&[][..], &[AT_LEAST_ONCE]] {
        let mut site = Site::new(1, settings);
        sum_and_expire(&mut site);
        site.start(1);
        site.until_rows("SELECT n FROM total", &[[110]]);
        site.until_rows("SELECT COUNT(*), SUM(n) FROM m", &[[11, 110]]);
        assert_eq!(site.skipped, [""; 0]);
    }
}

#[test]
fn state_without_offsets_is_refused_with_exactly_once_and_else_reported() {
    for settings in [&[][..], &[AT_LEAST_ONCE]] {
        let mut site = Site::new(1, settings);
        let base = site.base.clone();
        site.base = base.clone().set("ottla.offsets.topic", false);
        sum_and_expire(&mut site);
        site.base = base;
        site.start(0);
        site.pass(10_000);

        let told = if settings.is_empty() {
            &site.failures
        } else {
            &site.skipped
        };
        assert!(
            told.iter()
                .any(|it| it.contains("has state, but no offsets")),
            "{}",
            site.journal.join("\n")
        );
    }
}

fn write_users(site: &mut Site, prefix: &str, value: Option<&'static str>) {
    for i in 0..20 {
        let record = ProducerRecord::new("users", "").with_key(format!("{prefix}{i}"));
        site.write(ProducerRecord {
            value: value.map(Into::into),
            ..record
        });
    }
}

/// Writes other keys until the cleaner has removed all tombstones.
fn outlast_tombstones(site: &mut Site) {
    for _ in 0..8 {
        write_users(site, "other", Some(r#"{"N":2}"#));
        site.pass(6_000);
    }
}

#[test]
fn a_store_that_was_away_for_longer_than_its_tombstones_is_built_again() {
    for script in [USERS, STORED_USERS] {
        let mut site = Site::new(1, &[]);
        site.create_topic("users", 2, &[]);
        let id = site.run(script);
        site.pass(8_000);
        write_users(&mut site, "user", Some(r#"{"N":1}"#));
        site.until_rows("SELECT COUNT(*) FROM kept", &[[20]]);
        site.stop(0);
        site.start(1);
        site.pass(5_000);
        write_users(&mut site, "user", None);
        outlast_tombstones(&mut site);
        site.stop(1);
        site.start(0);
        site.pass(10_000);
        assert_eq!(site.stored(0, &id), Some(20));
        assert!(
            site.journal.iter().any(|it| it.contains("is built again")),
            "{}",
            site.journal.join("\n")
        );
    }
}

#[test]
fn an_old_store_that_lacks_nothing_is_kept_and_so_is_a_standby() {
    for script in [USERS, STORED_USERS] {
        let mut site = Site::new(1, &[]);
        site.create_topic("users", 2, &[]);
        site.start(1);
        site.run(script);
        write_users(&mut site, "user", Some(r#"{"N":1}"#));
        site.pass(30_000);
        write_users(&mut site, "other", Some(r#"{"N":1}"#));
        site.until_rows("SELECT COUNT(*) FROM kept", &[[40]]);
        site.pass(3_000);
        for command in ["PAUSE ALL", "RESUME ALL"] {
            site.run(command);
            site.pass(20_000);
        }

        assert!(
            !site.journal.iter().any(|it| it.contains("deletions")),
            "{}",
            site.journal.join("\n")
        );
    }
}

/// Copies 20 users from a compacted topic, and pauses the query.
fn paused_copy() -> Site {
    let mut site = Site::new(1, &[]);
    site.create_topic(
        "users",
        1,
        &[&SHORT_TOMBSTONES[..], &[("cleanup.policy", "compact")]].concat(),
    );
    site.run(USERS);
    write_users(&mut site, "user", Some(r#"{"N":1}"#));
    site.until_rows("SELECT COUNT(*) FROM kept", &[[20]]);
    site.run("PAUSE ALL");
    site.pass(2_000);
    site
}

#[test]
fn a_query_that_may_have_missed_tombstones_of_its_table_says_so_and_goes_on() {
    let mut site = paused_copy();
    write_users(&mut site, "user", None);
    outlast_tombstones(&mut site);
    site.run("RESUME ALL");
    site.until_rows("SELECT COUNT(*) FROM kept WHERE n = 2", &[[20]]);

    let [report] = &site.skipped[..] else {
        panic!("{:?}", site.skipped)
    };
    assert!(
        report.contains("users-0 may have lost unread deletions"),
        "{report}"
    );
}

#[test]
fn a_long_pause_is_harmless_if_no_unread_record_was_compacted() {
    let mut site = paused_copy();
    write_users(&mut site, "other", Some(r#"{"N":2}"#));
    site.pass(30_000);
    write_users(&mut site, "user", None);
    site.run("RESUME ALL");
    site.until_rows("SELECT COUNT(*), MIN(n) FROM kept", &[[20, 2]]);
    outlast_tombstones(&mut site);
    assert_eq!([site.skipped, site.failures].concat(), [""; 0]);
}
