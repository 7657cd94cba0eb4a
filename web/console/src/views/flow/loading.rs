//! Asks the brokers and the parts for the flow, all with the visitor's own login.

use std::cell::RefCell;
use std::collections::BTreeSet;

use futures_util::future::join;
use ottla_lag::Overview;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;

use crate::model::cluster::Cluster;
use crate::model::connectors::Connector;
use crate::model::flow::{Flow, Kind, Rates};
use crate::prelude::*;
use crate::views::settings::TOPIC;

/// A larger flow is shown around one topic.
const NODES_MAX: usize = 60;
/// The most source connectors that are asked for their topics.
const SOURCES_MAX: usize = 50;
const PRODUCERS: &str = "ottla.producers.v1";

thread_local! {
    static RATES: RefCell<Rates> = RefCell::default();
}

/// The loaded flow graph, with the indexes of the nodes to draw.
#[derive(Default, PartialEq)]
pub(super) struct LoadedFlow {
    pub flow: Flow,
    pub shown: BTreeSet<usize>,
    /// Messages about the data that could not be loaded.
    pub notes: Vec<String>,
}

/// Loads the data flow graph around `topic`, or that of the whole cluster if `topic` is empty.
pub(super) async fn load(topic: String) -> Outcome<LoadedFlow> {
    let mut cluster = kafka::metadata(None).await?;
    let mut picture = LoadedFlow::default();
    for topic in cluster
        .topics
        .iter()
        .filter(|candidate| candidate.name == topic || !candidate.is_system_topic())
    {
        picture.flow.add_topic(topic);
    }

    let centre = picture.flow.find(Kind::Topic, &topic);
    if centre.is_none() && !topic.is_empty() {
        picture.notes.push(t!(
            "이 이름의 토픽이 없습니다: {topic}",
            "There is no topic {topic}."
        ));
    }

    picture.add_readers_and_writers().await;
    picture.choose(centre);
    cluster.topics.retain(|topic| {
        picture
            .flow
            .find(Kind::Topic, &topic.name)
            .is_some_and(|node| picture.shown.contains(&node))
    });
    picture.add_producers_and_rates(&cluster).await;

    if let Some(centre) = picture.choose(centre)
        && picture.shown.len() < picture.flow.nodes.len()
    {
        let name = &picture.flow.nodes[centre].name;
        let rest = format::count((picture.flow.nodes.len() - picture.shown.len()) as i64);
        picture.notes.push(t!(
            "{name}의 주변입니다. 그 밖의 {rest}개는 생략했습니다.",
            "These are the surroundings of {name}. Not shown: {rest} more."
        ));
    }
    Ok(picture)
}

/// Sends a request with a timeout to the service `part`, such as Connect. It is a POST if there is
/// a body, and otherwise a GET. Returns JSON null if the service is not configured.
async fn ask(part: Part, path: String, body: Option<Json>) -> Outcome<Json> {
    match http::look_up(part, &path, body.as_ref()).await {
        Err(Problem::PartOff(_)) if !server().has(part) => Ok(Json::Null),
        answer => answer,
    }
}

impl LoadedFlow {
    /// Selects the nodes of the data flow graph to draw: those near the topic `centre`. Without a
    /// `centre`, a small graph is shown whole, and a large graph is centred on the topic with the
    /// least healthy consumer. Returns the centre used, if any.
    fn choose(&mut self, centre: Option<usize>) -> Option<usize> {
        let Flow { nodes, edges, .. } = &self.flow;
        let worst = || {
            edges
                .iter()
                .filter(|edge| nodes[edge.from].kind == Kind::Topic)
                .max_by_key(|edge| nodes[edge.to].health)
        };
        let centre = centre
            .or_else(|| (nodes.len() > NODES_MAX).then(|| worst().map_or(0, |edge| edge.from)));
        self.shown = centre.map_or_else(
            || (0..nodes.len()).collect(),
            |node| self.flow.surroundings(node, NODES_MAX / 2),
        );
        centre
    }

    /// Returns the value in `outcome`. On an error it returns the default instead, and adds a note
    /// for the user that the flow diagram lacks `what`.
    fn or_note<T: Default>(&mut self, what: &str, outcome: Outcome<T>) -> T {
        outcome.unwrap_or_else(|problem| {
            let note = t!(
                "그림에 빠진 것: {what}. {problem}",
                "The picture lacks {what}. {problem}"
            );
            if self
                .notes
                .last()
                .is_none_or(|last| last.split('.').next() != note.split('.').next())
            {
                self.notes.push(note);
            }
            T::default()
        })
    }

    /// Adds to the data flow graph what reads and writes the topics. Fetches the connectors, SQL
    /// queries, lake tables and consumer groups for this.
    async fn add_readers_and_writers(&mut self) {
        let statements = Json::object([(
            "ksql",
            "SHOW QUERIES EXTENDED; SHOW STREAMS; SHOW TABLES;".into(),
        )]);
        let asked = [
            (Part::Connect, "connectors?expand=status&expand=info", None),
            (Part::Sql, "ksql", Some(statements)),
            (Part::Lake, "tables", None),
        ];
        let (answers, groups) = join(
            join_all(Vec::from(
                asked.map(|(part, path, body)| ask(part, path.into(), body)),
            )),
            http::fetch_api::<Overview>("groups"),
        )
        .await;

        let nouns = [
            t("커넥터", "connectors"),
            t("쿼리", "queries"),
            t("테이블", "tables"),
        ];
        let answers = Vec::from_iter(
            nouns
                .into_iter()
                .zip(answers)
                .map(|(what, answer)| self.or_note(what, answer)),
        );
        let (sinks, sources): (Vec<_>, Vec<_>) = Connector::parse_all(&answers[0])
            .into_iter()
            .partition(|connector| connector.kind == "sink");
        let topics_of = |connector: &Connector| {
            ask(
                Part::Connect,
                format!(
                    "connectors/{}/topics",
                    http::encode_segment(&connector.name)
                ),
                None,
            )
        };

        let mut used = join_all(Vec::from_iter(
            sources.iter().take(SOURCES_MAX).map(topics_of),
        ))
        .await
        .into_iter();
        self.flow.add_queries(&answers[1]);

        for connector in sources.iter().chain(&sinks) {
            self.flow.add_connector(
                connector,
                &used.next().and_then(Result::ok).unwrap_or_default(),
            );
        }

        self.flow.add_tables(&answers[2]);
        let mut groups = self.or_note(t("그룹", "groups"), groups).groups;
        groups.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        groups.iter().for_each(|group| self.flow.add_group(group));
    }

    /// Fetches each topic's producers and end offsets, and adds the producers and write rates to
    /// the graph.
    async fn add_producers_and_rates(
        &mut self,
        Cluster {
            brokers, topics, ..
        }: &Cluster,
    ) {
        let resources = Vec::from_iter(topics.iter().map(|topic| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: (&topic.name).into(),
            configuration_keys: Some(vec![PRODUCERS.into()]),
        }));
        let request = DescribeConfigsRequest {
            resources,
            ..Default::default()
        };
        let ends = kafka::offsets(topics, kafka::LATEST).await;
        let now_ms = clock::now_ms();
        let responses = join_all(
            brokers
                .iter()
                .map(|broker| kafka::ask(Destination::Broker(broker.id), (1, 4), request.clone())),
        )
        .await;

        RATES.with_borrow_mut(|rates| rates.forget_old(now_ms));
        let rate = |name, count| RATES.with_borrow_mut(|rates| rates.sample(name, now_ms, count));
        for ((topic, partition), end) in ends {
            self.flow
                .add_rate(&topic, rate(format!("{topic} {partition}"), end));
        }

        let what = t("프로듀서", "producers");
        for (broker, response) in brokers.iter().zip(responses) {
            for result in self.or_note(what, response).results {
                let topic = &*result.resource_name;
                let unknown = || {
                    Problem::Invalid(t!(
                        "Apache Kafka는 누가 쓰는지 알려 주지 않습니다.",
                        "Apache Kafka does not tell who writes."
                    ))
                };
                let listed = check(result.error_code, None, || {
                    Acl::topic("DescribeConfigs", topic)
                })
                .and_then(|()| {
                    result
                        .configs
                        .iter()
                        .find(|config| config.name == PRODUCERS)
                        .and_then(|config| config.value.clone())
                        .ok_or_else(unknown)
                });

                for (records, client_id) in self
                    .or_note(what, listed)
                    .lines()
                    .filter_map(|line| line.split_once(' '))
                {
                    self.flow.add_producer(
                        topic,
                        client_id,
                        rate(
                            format!("{topic} {} {client_id}", broker.id),
                            records.parse().unwrap_or(0),
                        ),
                    );
                }
            }
        }
    }
}
