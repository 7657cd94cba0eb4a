//! The dialogs that write records: a new one, or those that were read, byte for byte.

use ottla_record::Record;

use crate::browser::records::produce;
use crate::browser::schemas::Serializer;
use crate::model::cluster::Topic;
use crate::model::format::count_with_noun;
use crate::model::records::Row;
use crate::model::records::content::Side;
use crate::model::records::draft::{
    Draft, Encoding, EnteredText, original_topic, partition_of, producer_command,
};
use crate::prelude::*;
use crate::views::topics::topic_route;

/// The result of producing records from a dialog: their topic and number, and the partition and
/// offset of the last batch.
#[derive(Clone, PartialEq)]
pub(super) struct ProduceResult {
    topic: String,
    count: usize,
    /// The partition and the first offset of the last batch.
    place: (i32, i64),
}

impl ProduceResult {
    /// Renders the confirmation of how many records were written, with a link to the record or its
    /// topic.
    pub(super) fn view(&self) -> Html {
        let records = count_with_noun(self.count, "레코드", "record");
        let (partition, offset) = self.place;
        let route = topic_route(&self.topic)
            .with("partition", partition.to_string())
            .with("offset", offset.to_string());
        let place = match self.count {
            1 => link(
                &route,
                text(format!("{} · P{partition} · {offset}", self.topic)),
            ),
            _ => link(&topic_route(&self.topic), text(&self.topic)),
        };
        fragment([
            badge(Tone::Good, t!("{records}를 썼습니다:", "Wrote {records}:")),
            trusted_text(" "),
            place,
        ])
    }
}

/// The way in which the console chooses a produced record's partition: from its key, or from the
/// partition number given with the record.
#[derive(Clone, Copy)]
enum Partitioning {
    /// Records without a key take the partition of their row.
    ByKey,
    AsInRow,
}

/// Produces the rows to the topic, choosing their partitions by `placing`, and reports success to
/// `on_written`.
async fn write(
    topic: String,
    mut rows: Vec<Row>,
    placing: Partitioning,
    on_written: Callback<ProduceResult>,
) -> Outcome<()> {
    let described = kafka::topic(&topic).await?;
    let partitions = described.partitions.len().max(1) as i32;
    for Row { partition, record } in &mut rows {
        match placing {
            Partitioning::ByKey => *partition = partition_of(record, partitions, *partition),
            Partitioning::AsInRow if *partition < partitions => {}
            Partitioning::AsInRow => {
                let sentence = t!(
                    "{topic}에는 파티션 {partition}번이 없습니다.",
                    "{topic} has no partition {partition}."
                );
                return Err(Problem::Invalid(sentence));
            }
        }
    }

    let place = produce(&described, &rows).await?;
    on_written.emit(ProduceResult {
        topic,
        count: rows.len(),
        place,
    });
    Ok(())
}

/// Returns the `kafka-console-producer` command that would write `records`. The `Html` is a caveat
/// if the command cannot express the records or their partition, and is otherwise empty.
fn equivalent_command(topic: &str, records: &[&Record], placing: Partitioning) -> (Command, Html) {
    let (command, is_whole) = producer_command(topic, records);
    let note = match (is_whole, placing) {
        (true, Partitioning::ByKey) => return (command, Html::default()),
        (true, Partitioning::AsInRow) => t(
            "아래 명령은 파티션을 고르지 못합니다.",
            "The command below cannot choose the partition.",
        ),
        (false, _) => t(
            "아래 명령은 텍스트를 한 줄씩 읽으므로, 이 레코드는 담지 않았습니다.",
            "The command below reads lines of text, and is shown without the records.",
        ),
    };
    (command, muted(note))
}

/// The properties of the form for producing a record to a topic.
#[derive(PartialEq, Properties)]
pub(super) struct ProduceProps {
    pub topic: Rc<Topic>,
    pub on_written: Callback<ProduceResult>,
    pub on_close: Callback<()>,
}

/// Renders the form for producing a record to a topic.
#[component]
pub(super) fn Produce(
    ProduceProps {
        topic,
        on_written,
        on_close,
    }: &ProduceProps,
) -> Html {
    let draft = use_state(Draft::default);
    let chosen = use_state(String::new);
    let loaded = use_load(topic.name.clone(), 0, |topic| async move {
        Ok([
            Serializer::for_subject(format!("{topic}-key")).await?,
            Serializer::for_subject(format!("{topic}-value")).await?,
        ])
    });
    let schemas = loaded.value().unwrap_or_default();
    let is_known = loaded.value().is_some() || loaded.problem().is_some();
    let begin = edit(&draft, apply_schemas);
    let found = Rc::clone(&schemas);
    use_effect_with(schemas.iter().any(Option::is_some), move |has_any| {
        if *has_any {
            begin.emit(found);
        }
    });

    let serialized =
        draft.record(&|side, text| schemas[side as usize].as_ref().ok_or("")?.serialize(text));
    let record = if is_known { serialized.ok() } else { None };
    let unknown = loaded.problem().map(|problem| {
        badge(
            Tone::Warn,
            t!(
                "이 토픽의 스키마를 알 수 없습니다. {problem}",
                "The topic's schema is unknown. {problem}"
            ),
        )
    });

    let (partition, placing) = match chosen.parse() {
        Ok(partition) => (partition, Partitioning::AsInRow),
        Err(_) => (clock::now_ms() as i32, Partitioning::ByKey),
    };
    let (command, note) =
        equivalent_command(&topic.name, &[&record.clone().unwrap_or_default()], placing);
    let rows = Vec::from_iter(record.map(|record| Row { partition, record }));

    let partitions = topic
        .partitions
        .iter()
        .map(|partition| (partition.index.to_string(), format!("P{}", partition.index)));
    let partitions: Vec<_> = [(String::new(), t!("키에 따라", "By the key"))]
        .into_iter()
        .chain(partitions)
        .collect();
    let add_header = edit(&draft, |draft, ()| draft.headers.push(Default::default()));
    let fields = fragment([
        unknown.unwrap_or_default(),
        encoded_input(
            t("키", "Key"),
            &draft.key,
            0,
            schemas[0].as_ref(),
            edit(&draft, |draft, key| draft.key = key),
        ),
        encoded_input(
            t("값", "Value"),
            &draft.value,
            4,
            schemas[1].as_ref(),
            edit(&draft, |draft, value| draft.value = value),
        ),
        (0..draft.headers.len())
            .map(|at| header(&draft, at))
            .collect(),
        el(
            "div",
            "row",
            [small_button(t("헤더 추가", "Add a header"), add_header)],
        ),
        Field::for_state(t("파티션", "Partition"), &chosen).select(&partitions),
        note,
    ]);

    let name = topic.name.clone();
    let on_written = on_written.clone();
    html! {
        <Change title={t("레코드 쓰기", "Produce a record")} verb={t("보내기", "Send")} {command} ready={!rows.is_empty()} {on_close}
            run={action(move || write(name.clone(), rows.clone(), placing, on_written.clone()))}>{ fields }</Change>
    }
}

/// Sets up the form for producing a record to use `schemas`, the key's and the value's. An input
/// that has no schema or is set to hex is left alone. An empty input gets a sample of its schema,
/// and typed text is kept.
fn apply_schemas(draft: &mut Draft, schemas: Rc<[Option<Serializer>; 2]>) {
    for (typed, schema) in [&mut draft.key, &mut draft.value]
        .into_iter()
        .zip(&*schemas)
    {
        if typed.encoding == Encoding::Hex {
            continue;
        }
        let Some(schema) = schema.as_ref() else {
            continue;
        };
        typed.encoding = Encoding::Schema;
        if typed.text.is_empty() {
            typed.text = schema.template();
        }
    }
}

/// Renders the form field for a record's key, value or header value, with a selector for its
/// encoding: text, hex, null or `schema`. `rows` determines the field's height. Typing into a null
/// field makes it non-null.
fn encoded_input(
    label: &str,
    typed: &EnteredText,
    rows: usize,
    schema: Option<&Serializer>,
    on_change: Callback<EnteredText>,
) -> Html {
    let (usual, rows) = if schema.is_some() {
        (Encoding::Schema, 2 * rows + 2)
    } else {
        (Encoding::Text, rows)
    };
    let encoding = typed.encoding;
    let text = typed.text.clone();
    let on_text = on_change.reform(move |text| EnteredText {
        encoding: if encoding == Encoding::Null {
            usual
        } else {
            encoding
        },
        text,
    });

    let on_encoding = on_change.reform(move |name: String| match name.as_str() {
        "null" => EnteredText {
            encoding: Encoding::Null,
            text: String::new(),
        },
        "schema" => EnteredText {
            encoding: Encoding::Schema,
            text: text.clone(),
        },
        "hex" => EnteredText {
            encoding: Encoding::Hex,
            text: text.clone(),
        },
        _ => EnteredText {
            encoding: Encoding::Text,
            text: text.clone(),
        },
    });

    let (name, placeholder) = match encoding {
        Encoding::Null => ("null", "null"),
        Encoding::Schema => ("schema", "JSON"),
        Encoding::Hex => ("hex", t("빈 값 (0바이트)", "empty (0 bytes)")),
        Encoding::Text => ("text", t("빈 값 (0바이트)", "empty (0 bytes)")),
    };
    let error = typed
        .bytes(Side::Value, &|_, text| schema.ok_or("")?.serialize(text))
        .err();
    let warning = if encoding == Encoding::Text {
        schema.map(|Serializer { name, .. }| {
            t!(
                "스키마({name})를 기대하는 컨슈머는 이 레코드에서 실패합니다.",
                "Consumers that expect the schema {name} will fail on this record."
            )
        })
    } else {
        None
    };

    let hint: &str = match schema {
        Some(schema) if encoding == Encoding::Schema => &schema.name,
        _ => "",
    };
    let field = Field::new(label, &typed.text, on_text)
        .placeholder(placeholder)
        .hint(hint)
        .error(error.or(warning));
    let encodings = [
        ("schema", t("스키마", "Schema")),
        ("text", t("텍스트", "Text")),
        ("hex", t("16진수", "Hex")),
        ("null", "null"),
    ];
    let choice = Field::new(t!("{label} 형식", "{label} as"), name, on_encoding)
        .select(&encodings[usize::from(schema.is_none())..]);
    el(
        "div",
        "typed",
        [
            if rows > 0 {
                field.area(rows)
            } else {
                field.text()
            },
            choice,
        ],
    )
}

/// Renders the input fields and the remove button of the record header at index `at`.
fn header(draft: &UseStateHandle<Draft>, at: usize) -> Html {
    let (name, value) = &draft.headers[at];
    let number = at + 1;
    let on_name = edit(draft, move |draft, name| draft.headers[at].0 = name);
    let on_value = edit(draft, move |draft, value| draft.headers[at].1 = value);
    let parts = [
        Field::new(t!("헤더 {number}", "Header {number}"), name, on_name)
            .placeholder(t("이름", "name"))
            .text(),
        encoded_input(
            &t!("값 {number}", "Value {number}"),
            value,
            0,
            None,
            on_value,
        ),
        small_button(
            t("빼기", "Remove"),
            edit(draft, move |draft, ()| _ = draft.headers.remove(at)),
        ),
    ];
    el("div", "header", parts)
}

/// The properties of the dialog that produces selected records again.
#[derive(PartialEq, Properties)]
pub(super) struct ResendProps {
    /// By partition and offset.
    pub rows: Vec<Rc<Row>>,
    pub on_written: Callback<ProduceResult>,
    pub on_close: Callback<()>,
}

/// Renders the dialog that produces copies of the chosen records to a topic.
#[component]
pub(super) fn Resend(
    ResendProps {
        rows,
        on_written,
        on_close,
    }: &ResendProps,
) -> Html {
    // A dead letter that does not name its topic must not go back to the topic of dead letters.
    let target = use_state(|| {
        rows.iter()
            .map(|row| original_topic(&row.record))
            .reduce(|a, b| a.filter(|a| Some(a) == b.as_ref()))
            .flatten()
            .unwrap_or_default()
    });
    let keeps_partition = use_state(|| false);
    let placing = if *keeps_partition {
        Partitioning::AsInRow
    } else {
        Partitioning::ByKey
    };

    let name = target.trim().to_owned();
    let (command, note) = equivalent_command(
        &name,
        &rows.iter().map(|row| &row.record).collect::<Vec<_>>(),
        placing,
    );
    let hint = t(
        "키, 값, 헤더는 바이트 그대로 보내고, 타임스탬프는 지금 시각이 됩니다.",
        "Keys, values and headers keep every byte. The timestamp becomes the present.",
    );
    let keep = t(
        "키와 상관없이 같은 번호의 파티션으로",
        "To the partition of the same number, whatever the key",
    );
    let fields = fragment([
        Field::for_state(t("보낼 토픽", "To the topic"), &target)
            .required()
            .hint(hint)
            .text(),
        checkbox(keep, *keeps_partition, setter(&keeps_partition)),
        note,
    ]);

    let records = count_with_noun(rows.len(), "레코드", "record");
    let ready = !name.is_empty();
    let rows = rows.clone();
    let on_written = on_written.clone();
    let run = action(move || {
        write(
            name.clone(),
            rows.iter().map(|row| Row::clone(row)).collect(),
            placing,
            on_written.clone(),
        )
    });
    html! {
        <Change title={t!("{records} 다시 보내기", "Resend {records}")} verb={t("보내기", "Send")} {command} {ready} {run} {on_close}>
            { fields }
        </Change>
    }
}
