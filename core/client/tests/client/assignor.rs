use ottla_base::ids::TopicPartition;
use ottla_base::tree::BTreeMap;
use ottla_client::assignor::*;
use ottla_protocol::Str;

fn members(wanting: &[(&str, &[&str])]) -> BTreeMap<Str, Subscription> {
    let one = |(id, topics): &(&str, &[&str])| {
        let topics = topics.iter().map(|topic| Str::from(*topic)).collect();
        (
            Str::from(*id),
            Subscription {
                topics,
                owned: Vec::new(),
            },
        )
    };
    wanting.iter().map(one).collect()
}

fn topics(counts: &[(&str, i32)]) -> BTreeMap<Str, i32> {
    counts
        .iter()
        .map(|(topic, count)| (Str::from(*topic), *count))
        .collect()
}

fn sizes(assignment: &Assignment) -> Vec<usize> {
    assignment.values().map(Vec::len).collect()
}

#[test]
fn range_gives_the_first_members_what_does_not_divide() {
    let given = Assignor::Range.assign(
        &topics(&[("a", 7)]),
        &members(&[("x", &["a"]), ("y", &["a"]), ("z", &["a"])]),
    );
    assert_eq!(sizes(&given), [3, 2, 2]);
    assert_eq!(
        given[&Str::from("y")],
        [
            TopicPartition::new(Str::from("a"), 3),
            TopicPartition::new(Str::from("a"), 4)
        ]
    );
}

#[test]
fn round_robin_skips_members_that_do_not_want_the_topic() {
    let given = Assignor::RoundRobin.assign(
        &topics(&[("a", 2), ("b", 2)]),
        &members(&[("x", &["a", "b"]), ("y", &["b"])]),
    );
    assert_eq!(sizes(&given), [3, 1]);
}

#[test]
fn sticky_moves_no_more_than_it_must() {
    let mut two = members(&[("x", &["a"]), ("y", &["a"])]);
    let first = Assignor::Sticky.assign(&topics(&[("a", 6)]), &two);
    for (id, owned) in &first {
        two.get_mut(id).unwrap().owned.clone_from(owned);
    }

    two.insert(
        "z".into(),
        Subscription {
            topics: vec!["a".into()],
            owned: Vec::new(),
        },
    );

    let second = Assignor::Sticky.assign(&topics(&[("a", 6)]), &two);
    assert_eq!(sizes(&second), [2, 2, 2]);
    let kept = |id: &str| {
        second[&Str::from(id)]
            .iter()
            .filter(|p| first[&Str::from(id)].contains(p))
            .count()
    };
    assert_eq!((kept("x"), kept("y")), (2, 2));
}

#[test]
fn cooperative_members_get_nothing_that_another_still_holds() {
    let mut two = members(&[("x", &["a"]), ("y", &["a"])]);
    two.get_mut("x").unwrap().owned = (0..4)
        .map(|partition| TopicPartition::new(Str::from("a"), partition))
        .collect();
    let first = Assignor::CooperativeSticky.assign(&topics(&[("a", 4)]), &two);
    assert_eq!(sizes(&first), [2, 0]);

    two.get_mut("x")
        .unwrap()
        .owned
        .clone_from(&first[&Str::from("x")]);
    let second = Assignor::CooperativeSticky.assign(&topics(&[("a", 4)]), &two);
    assert_eq!(sizes(&second), [2, 2]);
}
