//! Fuzz targets for this crate's parsers.

/// The fuzz targets, with names that are unique in the workspace. A target panics on a bug.
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    #[cfg(feature = "native")]
    ("http_template", |bytes| {
        use ottla_connect_api::{Record, SchemaAndValue};
        let text = String::from_utf8_lossy(bytes);
        let data = SchemaAndValue::schemaless(&*text);
        let record = Record::new("topic", data.clone()).with_key(data);
        _ = crate::http::template::UrlTemplate::parse(&text)
            .and_then(|url| url.fill(&record, true));
    }),
    #[cfg(feature = "native")]
    ("jdbc_url", |bytes| {
        crate::jdbc::url::parse_any(&String::from_utf8_lossy(bytes));
    }),
    #[cfg(feature = "native")]
    ("mirror_offset_sync", crate::mirror::fuzz),
    #[cfg(feature = "native")]
    ("mysql_column", |bytes| {
        crate::jdbc::edit_any_definition(&String::from_utf8_lossy(bytes));
    }),
    #[cfg(feature = "native")]
    ("pgoutput", crate::capture::parse_any_frame),
    #[cfg(feature = "native")]
    ("postgres_value", |bytes| {
        crate::capture::parse_any_value(&String::from_utf8_lossy(bytes));
    }),
];

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    const SAMPLES: &[&[u8]] = &[
        b"jdbc:postgresql://u:p@[::1]:5432,b/%ED%95?sslmode=require&user=u&connectTimeout=1",
        b"w\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0U\0\0\0\x09K\0\x01t\0\0\0\x011N\0\x02nu",
        b"w\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0R\0\0\0\x09a\0b\0d\0\x01\x01c\0\0\0\0\x17\0\0\0\0",
        b"294276-12-31 23:59:59.999999-15:59:59 BC",
        b"178000000 years -2 mons 2147483647 days -2562047788:00:54.775807",
        br#"[1:2]={"[1,2]",NULL,"a\"b"}"#,
        br#""a"=>"1", "b"=>NULL"#,
        b"(-1.50e3,2)",
        b"https://h:1/${topic}/${a.b}?k=${key}",
        br"enum('a b','\'') NOT NULL DEFAULT (`f`(1)) ON UPDATE CURRENT_TIMESTAMP(3)",
    ];

    #[test]
    fn mutated_and_random_bytes_cause_no_panic() {
        let mut random = StdRng::seed_from_u64(58);
        for round in 0..20_000 {
            let mut bytes = SAMPLES[round % SAMPLES.len()].to_vec();
            for _ in 0..random.random_range(0..if round % 5 == 0 { 60 } else { 4 }) {
                let place = random.random_range(0..bytes.len());
                let other = bytes[random.random_range(0..bytes.len())];
                match random.random_range(0..3) {
                    0 => bytes[place] = random.random(),
                    1 => bytes.insert(place, other),
                    _ => bytes.truncate(place + 1),
                }
            }
            super::ENTRIES.iter().for_each(|(_, entry)| entry(&bytes));
        }
    }
}
