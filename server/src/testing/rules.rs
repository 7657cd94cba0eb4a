//! The rules that choose the requests which fail, lose their response or are delayed.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ottla_protocol::messages::MetadataResponse;
use ottla_protocol::{ApiKey, ErrorCode, Kind, Ref, Schema, Str, Struct, Uuid};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The fields that name a topic. `Name` does so only in a structure that is named after topics.
const TOPIC_FIELDS: [&str; 6] = [
    "Topic",
    "TopicName",
    "TopicNames",
    "TopicId",
    "SubscribedTopicNames",
    "Topics",
];

/// A fault injection rule as the user writes it, before validation.
#[derive(Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    api: Option<String>,
    topic: Option<String>,
    client_id: Option<String>,
    count: Option<u32>,
    error: Option<String>,
    #[serde(default)]
    lose_response: bool,
    delay_ms: Option<u32>,
}

/// A validated fault injection rule, with the number of requests that it has matched.
#[derive(Clone)]
pub(super) struct Rule {
    fields: Fields,
    api: Option<ApiKey>,
    fault: Fault,
    hits: u64,
}

/// The effect of a fault injection rule: an error code, a lost response or a delay.
#[derive(Clone, Copy)]
enum Fault {
    Error(ErrorCode),
    LoseResponse,
    Delay(Duration),
}

/// The faults to inject into one request: an error, a lost response or a delay.
#[derive(Default)]
pub(super) struct Faults {
    /// The error, and the topic to which it is limited.
    pub error: Option<(ErrorCode, Option<TopicFilter>)>,
    pub(crate) loses_response: bool,
    pub delay: Duration,
}

/// The topic to which a fault rule is limited, matched by name or id. It has several ids if it was
/// deleted and created again.
pub(super) struct TopicFilter {
    name: String,
    ids: Vec<Uuid>,
}

/// The fault injection rules of a test cluster. All nodes share them, so that a limit on how often
/// a rule fires applies to the cluster as a whole.
#[derive(Default)]
pub(super) struct Rules(Mutex<State>);

/// The test proxy's fault injection rules, with the topic names that it has learnt from Metadata
/// responses to resolve topic ids.
#[derive(Default)]
struct State {
    rules: BTreeMap<u64, Rule>,
    last_id: u64,
    topics: BTreeMap<Uuid, Str>,
}

impl Rule {
    /// Parses a fault rule from text such as `api=Produce,error=NOT_ENOUGH_REPLICAS,count=2`.
    pub(super) fn from_pairs(text: &str) -> Result<Self, String> {
        let members = text.split(',').map(|pair| {
            let (key, value) = pair.trim().split_once('=').unwrap_or((pair.trim(), "true"));
            let typed = if ["count", "lose_response", "delay_ms"].contains(&key) {
                value.parse::<Value>().ok()
            } else {
                None
            };
            (key.to_owned(), typed.unwrap_or_else(|| value.into()))
        });
        Self::from_json(members.collect())
    }

    /// Parses and validates a fault injection rule. It must have exactly one of `error`,
    /// `lose_response` and `delay_ms`.
    pub(super) fn from_json(members: Map<String, Value>) -> Result<Self, String> {
        let mut fields: Fields =
            serde_json::from_value(members.into()).map_err(|error| error.to_string())?;
        let apis = ApiKey::all()
            .iter()
            .copied()
            .filter(|api| api.on_broker() && api.request().is_some());
        let api = fields
            .api
            .as_deref()
            .map(|name| find_by_name("API", name, apis, ApiKey::name))
            .transpose()?;
        let errors = ErrorCode::all()
            .iter()
            .copied()
            .filter(|error| !error.is_none());
        let fault = match (&fields.error, fields.lose_response, fields.delay_ms) {
            (Some(name), false, None) => {
                Fault::Error(find_by_name("error", name, errors, ErrorCode::name)?)
            }
            (None, true, None) => Fault::LoseResponse,
            (None, false, Some(ms)) => Fault::Delay(Duration::from_millis(ms.into())),
            _ => return Err("a rule has exactly one of error, lose_response and delay_ms".into()),
        };

        if fields.delay_ms.is_none() {
            api.ok_or("the rule needs an api, such as Produce, Fetch or OffsetCommit")?;
            fields.count.get_or_insert(1);
        }
        if fields.count == Some(0) {
            return Err("count is at least 1".into());
        } else if fields.topic.is_some()
            && api
                .and_then(ApiKey::request)
                .is_some_and(|spec| !has_topics(spec.schema))
        {
            return Err("the requests of this API name no topic: choose them by client_id".into());
        }

        Ok(Self {
            fields,
            api,
            fault,
            hits: 0,
        })
    }

    /// Tells whether this fault rule matches the API and client id, and has not yet fired as often
    /// as its `count` allows.
    fn applies_to(&self, api: ApiKey, client_id: &str) -> bool {
        self.api.is_none_or(|own| own == api)
            && self
                .fields
                .client_id
                .as_ref()
                .is_none_or(|own| own == client_id)
            && self
                .fields
                .count
                .is_none_or(|count| self.hits < count.into())
    }

    /// Returns the fault injection rule as JSON, with its `id` and its number of hits.
    fn describe(&self, id: u64) -> Value {
        let mut described = json!(self.fields);
        described["id"] = id.into();
        described["hits"] = self.hits.into();
        described
    }
}

/// Finds the item of `all` called `name`, ignoring case and underscores. The error names the kind
/// of item, `what`, and lists the valid names.
fn find_by_name<T: Copy>(
    what: &str,
    name: &str,
    all: impl Iterator<Item = T> + Clone,
    name_of: fn(T) -> &'static str,
) -> Result<T, String> {
    let plain = |name: &str| name.replace('_', "").to_ascii_lowercase();
    let found = all
        .clone()
        .find(|choice| plain(name_of(*choice)) == plain(name));
    found.ok_or_else(|| {
        format!(
            "{name} is no {what}. The choices: {}",
            Vec::from_iter(all.map(name_of)).join(", ")
        )
    })
}

impl Rules {
    /// Creates the set of fault rules, with `first` as its initial rules.
    pub(super) fn new(first: &[Rule]) -> Self {
        let rules = Self::default();
        first.iter().for_each(|rule| _ = rules.add(rule.clone()));
        rules
    }

    /// Adds a fault rule under a new id, and returns its description as JSON.
    pub(super) fn add(&self, rule: Rule) -> Value {
        let State { rules, last_id, .. } = &mut *self.lock();
        *last_id += 1;
        rules.entry(*last_id).or_insert(rule).describe(*last_id)
    }

    /// Returns as JSON the fault injection rule `id`, or all rules if `id` is `None`. Also deletes
    /// the returned rules if `removes` is set.
    pub(super) fn select(&self, id: Option<u64>, removes: bool) -> Vec<Value> {
        let mut selected = Vec::new();
        self.lock().rules.retain(|own, rule| {
            let is_selected = id.is_none_or(|id| id == *own);
            if is_selected {
                selected.push(rule.describe(*own));
            }
            !(is_selected && removes)
        });
        selected
    }

    /// Remembers the name of each topic id in a Metadata response, since the client's later
    /// requests may give only the id.
    pub(super) fn learn_topics(&self, response: &MetadataResponse) {
        let topics = response
            .topics
            .iter()
            .filter(|topic| !topic.topic_id.is_zero());
        self.lock().topics.extend(
            topics.filter_map(|topic| Some((topic.topic_id, topic.name.as_ref()?.detached()))),
        );
    }

    /// Decides which faults to inject for a message, and counts a hit on each rule used. The delays
    /// of all matching rules add up. At most one error or lost response is injected, by the oldest
    /// matching rule. `can_fail` is false if the response has no error code field.
    pub(super) fn apply(
        &self,
        api: ApiKey,
        client_id: &str,
        message: &dyn Struct,
        can_fail: bool,
    ) -> Faults {
        let State { rules, topics, .. } = &mut *self.lock();
        let mut faults = Faults::default();
        for rule in rules
            .values_mut()
            .filter(|rule| rule.applies_to(api, client_id))
        {
            let topic = rule.fields.topic.clone().map(|name| TopicFilter {
                ids: topics
                    .iter()
                    .filter(|(_, known)| **known == name)
                    .map(|(id, _)| *id)
                    .collect(),
                name,
            });

            match rule.fault {
                _ if topic.as_ref().is_some_and(|topic| !topic.is_in(message)) => continue,
                Fault::Delay(delay) => faults.delay += delay,
                _ if faults.error.is_some() || faults.loses_response => continue,
                Fault::Error(_) if !can_fail => continue,
                Fault::Error(error) => faults.error = Some((error, topic)),
                Fault::LoseResponse => faults.loses_response = true,
            }
            rule.hits += 1;
        }
        faults
    }

    /// Locks the state of the fault injection rules, ignoring poisoning.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TopicFilter {
    /// Tells whether a message, or a part of one, names the topic.
    pub(super) fn is_in(&self, message: &dyn Struct) -> bool {
        let schema = message.schema();
        schema.fields.iter().enumerate().any(|(index, field)| {
            self.is_in_value(message.get(index), names_topic(schema, field.name))
        })
    }

    /// Returns whether a field of a protocol message contains the filter's topic id or name.
    /// Strings are compared only if `is_topic` says that the field holds topic names.
    fn is_in_value(&self, value: Ref<'_>, is_topic: bool) -> bool {
        match value {
            Ref::Str(name) => is_topic && *name == self.name,
            Ref::Uuid(id) => self.ids.contains(id),
            Ref::Struct(part) => self.is_in(part),
            Ref::List(list) => {
                (0..list.len()).any(|index| self.is_in_value(list.get(index), is_topic))
            }
            _ => false,
        }
    }
}

/// Tells whether this field of a protocol structure holds topic names.
fn names_topic(schema: &Schema, field: &str) -> bool {
    TOPIC_FIELDS.contains(&field) || field == "Name" && schema.name.contains("Topic")
}

/// Tells whether a protocol structure has a field with topic names, at any depth.
fn has_topics(schema: &Schema) -> bool {
    schema.fields.iter().any(|field| match field.kind {
        Kind::Struct(inner) | Kind::Array(&Kind::Struct(inner)) => has_topics(inner),
        _ => names_topic(schema, field.name),
    })
}
