//! The entry that `OTTLA_FUZZ_ENTRY` names, for libFuzzer.
#![no_main]

use std::sync::OnceLock;

use libfuzzer_sys::fuzz_target;
use ottla_fuzz_entries::Entry;

const ENTRIES: &[&[Entry]] = &[
    ottla_fuzz_entries::ENTRIES,
    ottla_connect::fuzz::ENTRIES,
    ottla_connect_api::fuzz::ENTRIES,
    ottla_connectors::fuzz::ENTRIES,
    ottla_console::fuzz::ENTRIES,
    ottla_import::fuzz::ENTRIES,
    ottla_lake::fuzz::ENTRIES,
    ottla_playground_parts::fuzz::ENTRIES,
    ottla_registry::fuzz::ENTRIES,
    ottla_formats::fuzz::ENTRIES,
    ottla_sql::fuzz::ENTRIES,
    ottla_sql_server::fuzz::ENTRIES,
];

fuzz_target!(|input: &[u8]| {
    static ENTRY: OnceLock<fn(&[u8])> = OnceLock::new();
    let entry = ENTRY.get_or_init(|| {
        let name = std::env::var("OTTLA_FUZZ_ENTRY").expect("OTTLA_FUZZ_ENTRY");
        ENTRIES.iter().copied().flatten().find(|(other, _)| *other == name).expect("an entry").1
    });
    entry(input);
});
