//! Offsets as `--export` writes them and `--from-file` reads them: CSV with or without the group.

use ottla_base::ids::TopicPartition;
use ottla_base::tree::BTreeMap;
use ottla_protocol::Str;

use crate::failure::Refusal;

/// Offsets by partition.
pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// Kafka's CSV writer quotes every field that is longer than this.
const UNQUOTED_MAX: usize = 24;

/// Parses the CSV of `--from-file` into each group's offsets. Lines are
/// `group,topic,partition,offset`, or may be `topic,partition,offset` if `group` is given.
pub(crate) fn read(text: &str, group: Option<&Str>) -> Result<BTreeMap<Str, Offsets>, Refusal> {
    let lines: Vec<Vec<String>> = text
        .lines()
        .filter(|line| !line.is_empty())
        .map(fields)
        .collect();
    // The first line shows whether the file has a column of groups.
    let omits_groups = lines
        .first()
        .is_some_and(|line| parse_offset_row(line).is_some());
    let group = if omits_groups { group } else { None };

    let mut plan: BTreeMap<Str, Offsets> = BTreeMap::new();
    for line in &lines {
        let (group, line) = match (group, line.split_first()) {
            (None, Some((of_line, rest))) => (Str::from(of_line.as_str()), rest),
            (group, _) => (group.cloned().unwrap_or_default(), line.as_slice()),
        };
        let Some((place, offset)) = parse_offset_row(line) else {
            let sentence = format!("java.io.IOException: Unreadable line: {}", line.join(","));
            return Err(Refusal::new("RuntimeException", sentence));
        };
        plan.entry(group).or_default().insert(place, offset);
    }
    Ok(plan)
}

/// Parses a `topic,partition,offset` row of an offset reset's CSV file. Missing trailing numbers
/// default to 0.
fn parse_offset_row(fields: &[String]) -> Option<(TopicPartition, i64)> {
    let number = |at: usize| {
        fields
            .get(at)
            .map_or(Some(0), |text| text.trim().parse().ok())
    };
    let partition = i32::try_from(number(1)?).ok()?;
    if fields.len() > 3 {
        return None;
    }
    let topic = fields.first()?;
    Some((
        TopicPartition {
            topic: Str::from(topic.as_str()),
            partition,
        },
        number(2)?,
    ))
}

/// Splits a CSV line at the commas outside quotes, and drops the quotes.
fn fields(line: &str) -> Vec<String> {
    let mut fields = vec![String::new()];
    let mut is_quoted = false;
    for letter in line.trim_end_matches('\r').chars() {
        match letter {
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(String::new()),
            letter => {
                if let Some(field) = fields.last_mut() {
                    field.push(letter);
                }
            }
        }
    }
    fields
}

/// Returns the groups' planned new offsets as the rows of a table, with the header first.
pub(crate) fn rows(plan: &BTreeMap<Str, Offsets>) -> Vec<Vec<String>> {
    let mut rows = vec![
        ["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"]
            .map(str::to_owned)
            .to_vec(),
    ];
    for (group, offsets) in plan {
        rows.extend(
            offsets
                .iter()
                .map(|(TopicPartition { topic, partition }, offset)| {
                    vec![
                        group.to_string(),
                        topic.to_string(),
                        partition.to_string(),
                        offset.to_string(),
                    ]
                }),
        );
    }
    rows
}

/// Formats the groups' planned offsets as the CSV of `--export`, with a line for each partition.
/// With `with_groups`, each line starts with the group id.
pub(crate) fn written(plan: &BTreeMap<Str, Offsets>, with_groups: bool) -> String {
    let word = |word: &str| {
        let is_plain = word.len() <= UNQUOTED_MAX && word.chars().all(|letter| letter >= '-');
        if is_plain {
            word.to_owned()
        } else {
            format!("\"{}\"", word.replace('"', "\"\""))
        }
    };
    let mut text = String::new();

    for (group, offsets) in plan {
        for (TopicPartition { topic, partition }, offset) in offsets {
            let group = if with_groups {
                format!("{},", word(group))
            } else {
                String::new()
            };
            text.push_str(&format!("{group}{},{partition},{offset}\n", word(topic)));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let place = |topic: &str, partition| TopicPartition::new(Str::from(topic), partition);
        let offsets = |topic: &str| Offsets::from([(place(topic, 0), 7), (place(topic, 1), 0)]);
        let long = "a-topic-whose-name-is-rather-long";
        let plan = BTreeMap::from([
            (Str::from("g"), offsets("t")),
            (Str::from("h, i"), offsets(long)),
        ]);
        let text = written(&plan, true);
        assert_eq!(
            text,
            format!("g,t,0,7\ng,t,1,0\n\"h, i\",\"{long}\",0,7\n\"h, i\",\"{long}\",1,0\n")
        );
        assert_eq!(read(&text, None), Ok(plan));

        let single = BTreeMap::from([(Str::from("g"), offsets("t"))]);
        assert_eq!(read("t,0,7\nt,1\n", Some(&"g".into())), Ok(single));
        assert!(read("g,t,x,1\n", None).is_err());
    }
}
