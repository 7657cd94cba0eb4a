use ottla_base::rng::Rng;
use ottla_formats::json::Json;

use super::*;
use crate::model::connectors::Connector;

#[test]
fn tasks_count_for_their_connector_and_a_hidden_topic_stays_hidden() {
    let mut flow = Flow::default();
    let json = |text| Json::parse(text).unwrap();
    flow.node(Kind::Topic, "orders");
    let connector = Connector::new(
        "my-db",
        &json(r#"{"type":"source","connector":{"state":"RUNNING"}}"#),
        &Json::Null,
    );
    flow.add_connector(
        &connector,
        &json(r#"{"my-db":{"topics":["orders","secret"]}}"#),
    );

    flow.node(Kind::Group, "my-app");
    for client_id in [
        "connector-producer-my-db-0",
        "connector-producer-my-db-1",
        "my-app-a-b-c-d-e-StreamThread-1-producer",
        "shop",
    ] {
        flow.add_producer("orders", client_id, Some(2.0));
    }

    let writers = Vec::from_iter(
        flow.edges
            .iter()
            .map(|it| (&*flow.nodes[it.from].name, it.rate)),
    );
    assert_eq!(
        writers,
        [
            ("my-db", Some(4.0)),
            ("my-app", Some(2.0)),
            ("shop", Some(2.0))
        ]
    );
    assert!(!format!("{flow:?}").contains("secret"));
}

#[test]
fn any_graph_has_bounded_surroundings_and_a_place_for_each_node() {
    let mut rng = Rng::from_seed(75);
    for topics in (1..40).chain([5_000]) {
        let mut flow = Flow::default();
        (0..topics).for_each(|topic| _ = flow.node(Kind::Topic, &topic.to_string()));
        for _ in 0..3 * topics {
            let group = flow.node(Kind::Group, &rng.below(12).to_string());
            flow.link(group, &rng.below(topics).to_string(), rng.below(2) == 0);
        }

        let shown = flow.surroundings(0, 30);
        assert!(shown.len() <= 30 + NEIGHBOURS_MAX);
        assert_eq!(
            BTreeSet::from_iter(flow.layout(&shown).into_values()).len(),
            shown.len()
        );
    }
}
