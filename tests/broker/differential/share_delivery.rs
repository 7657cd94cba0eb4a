//! Share groups beyond membership: sessions, records and their acknowledgements, offsets, state.

use ottla_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use ottla_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupStateRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
    InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    WriteShareGroupStateRequest, alter_share_group_offsets_request as alter,
    delete_share_group_offsets_request as delete_offsets,
    delete_share_group_state_request as delete, describe_share_group_offsets_request as describe,
    initialize_share_group_state_request as initialize, read_share_group_state_request as read,
    read_share_group_state_summary_request as summary, write_share_group_state_request as write,
};
use ottla_protocol::{ApiKey, Records, Str, Uuid};
use ottla_record::{Compressors, batches};
use ottla_tests::batch::Batch;

use crate::differential::consumer_groups::configured;
use crate::differential::session::{KEPT, Session};
use crate::differential::{family, fetch};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

#[test]
fn share_delivery() {
    let apis = [
        ApiKey::ShareFetch,
        ApiKey::ShareAcknowledge,
        ApiKey::DescribeShareGroupOffsets,
        ApiKey::WriteShareGroupState,
    ];
    family(
        "share-delivery",
        &apis,
        &[
            ("sessions", sessions),
            ("records", records),
            ("offsets", offsets),
            ("state", state),
            ("letters", dead_letters),
        ],
    );
}

/// A member of a group that reads a topic of three batches of four records from its start.
#[derive(Clone)]
struct Member {
    group: Str,
    topic: (Str, Uuid),
    id: Str,
    epoch: i32,
}

impl Member {
    fn start(session: &mut Session) -> Self {
        let it = Self {
            group: session.name("group"),
            topic: session.topic("t", 1, KEPT),
            id: "first".into(),
            epoch: 0,
        };
        session.fill(&it.topic, &[(); 3].map(|()| Batch::of(4).encode()));
        session.until("coordinators", |session| {
            for (key_type, key) in [
                (0, it.group.clone()),
                (2, format!("{}:{}:0", it.group, it.topic.1).into()),
            ] {
                session.quietly(&FindCoordinatorRequest {
                    key_type,
                    coordinator_keys: vec![key],
                    ..Default::default()
                });
            }

            let is_loaded =
                session.quietly(&it.summary(0)).results[0].partitions[0].error_code == 0;
            (is_loaded && session.quietly(&it.alter(&it.topic.0, 0, 0)).error_code == 0)
                .then_some(())
        });
        it
    }

    fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }

    fn fetch(&mut self, max_records: i32) -> ShareFetchRequest {
        ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.next_epoch(),
            max_wait_ms: 10_000,
            min_bytes: 1,
            max_records,
            batch_size: max_records,
            topics: vec![FetchTopic {
                topic_id: self.topic.1,
                partitions: vec![FetchPartition::default()],
            }],
            ..Default::default()
        }
    }

    fn acknowledge(
        &mut self,
        first_offset: i64,
        last_offset: i64,
        types: &[i8],
    ) -> ShareAcknowledgeRequest {
        let acknowledgement_batches = vec![AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec(),
        }];
        let partitions = vec![AcknowledgePartition {
            partition_index: 0,
            acknowledgement_batches,
        }];
        ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.next_epoch(),
            topics: vec![AcknowledgeTopic {
                topic_id: self.topic.1,
                partitions,
            }],
            is_renew_ack: false,
        }
    }

    fn close(&mut self) -> ShareAcknowledgeRequest {
        ShareAcknowledgeRequest {
            share_session_epoch: -1,
            topics: Vec::new(),
            ..self.acknowledge(0, 0, &[])
        }
    }

    fn alter(
        &self,
        topic: &Str,
        partition_index: i32,
        start_offset: i64,
    ) -> AlterShareGroupOffsetsRequest {
        let partitions = vec![alter::AlterShareGroupOffsetsRequestPartition {
            partition_index,
            start_offset,
        }];
        let topics = vec![alter::AlterShareGroupOffsetsRequestTopic {
            topic_name: topic.clone(),
            partitions,
        }];
        AlterShareGroupOffsetsRequest {
            group_id: self.group.clone(),
            topics,
        }
    }

    fn describe(&self, topic: Option<&Str>) -> DescribeShareGroupOffsetsRequest {
        let topics = topic.map(|name| {
            vec![describe::DescribeShareGroupOffsetsRequestTopic {
                topic_name: name.clone(),
                // Apache Kafka never answers for a partition that is not there.
                partitions: vec![0],
            }]
        });
        DescribeShareGroupOffsetsRequest {
            groups: vec![describe::DescribeShareGroupOffsetsRequestGroup {
                group_id: self.group.clone(),
                topics,
            }],
        }
    }

    fn delete(&self, topic: &Str) -> DeleteShareGroupOffsetsRequest {
        let topics = vec![delete_offsets::DeleteShareGroupOffsetsRequestTopic {
            topic_name: topic.clone(),
        }];
        DeleteShareGroupOffsetsRequest {
            group_id: self.group.clone(),
            topics,
        }
    }

    fn summary(&self, partition: i32) -> ReadShareGroupStateSummaryRequest {
        let partitions = vec![summary::PartitionData {
            partition,
            leader_epoch: 0,
        }];
        ReadShareGroupStateSummaryRequest {
            group_id: self.group.clone(),
            topics: vec![summary::ReadStateSummaryData {
                topic_id: self.topic.1,
                partitions,
            }],
        }
    }
}

fn sessions(session: &mut Session) {
    let mut it = Member::start(session);
    session.ask(
        "no group",
        &ShareFetchRequest {
            group_id: None,
            ..it.clone().fetch(1)
        },
    );
    session.ask(
        "no member",
        &ShareFetchRequest {
            member_id: Some("".into()),
            ..it.clone().fetch(1)
        },
    );

    session.ask(
        "a renewal that wants records",
        &ShareFetchRequest {
            is_renew_ack: true,
            ..it.clone().fetch(1)
        },
    );
    session.ask(
        "acknowledged first",
        &it.clone().acknowledge(0, 0, &[ACCEPT]),
    );
    session.ask(
        "no session",
        &Member {
            epoch: 1,
            ..it.clone()
        }
        .fetch(1),
    );

    session.ask("none to close", &it.clone().close());
    session.ask("opened", &it.fetch(1));
    session.ask(
        "a wrong epoch",
        &Member {
            epoch: 7,
            ..it.clone()
        }
        .fetch(1),
    );
    session.ask("closed", &it.close());
    session.ask("after the close", &it.fetch(1));

    let mut lost = Member {
        topic: (Str::default(), Uuid::from_u128(77)),
        epoch: 0,
        ..it
    };
    session.ask("an unknown topic", &lost.fetch(1));
    session.ask(
        "acknowledged in an unknown topic",
        &lost.acknowledge(0, 0, &[ACCEPT]),
    );
}

fn records(session: &mut Session) {
    let mut first = Member::start(session);
    let mut second = Member {
        id: "second".into(),
        ..first.clone()
    };
    session.ask("a whole batch", &first.fetch(2));
    session.ask("the next to another member", &second.fetch(4));

    let wrong: [(&str, i64, i64, &[i8]); 8] = [
        ("another's", 4, 7, &[ACCEPT]),
        ("never acquired", 9, 10, &[ACCEPT]),
        ("too far", 0, 10, &[ACCEPT]),
        ("backwards", 3, 0, &[ACCEPT]),
        ("no type", 0, 3, &[]),
        ("too few types", 0, 3, &[ACCEPT, ACCEPT]),
        ("an unknown type", 0, 3, &[9]),
        ("an unannounced renewal", 0, 3, &[RENEW]),
    ];
    for (label, from, to, types) in wrong {
        session.ask(label, &first.acknowledge(from, to, types));
    }

    session.ask_at(
        "renewed",
        &ShareAcknowledgeRequest {
            is_renew_ack: true,
            ..first.acknowledge(0, 3, &[RENEW])
        },
        2,
    );
    session.ask("accepted", &second.acknowledge(4, 7, &[ACCEPT]));
    session.ask("accepted twice", &second.acknowledge(4, 7, &[ACCEPT]));
    session.ask("lag in between", &first.describe(None));
    session.ask(
        "one by one",
        &first.acknowledge(0, 3, &[ACCEPT, REJECT, RELEASE, ACCEPT]),
    );

    for delivery in 2..=5 {
        session.ask(&format!("delivery {delivery}"), &second.fetch(1));
        session.ask(
            &format!("released after {delivery}"),
            &second.acknowledge(2, 2, &[RELEASE]),
        );
    }

    session.ask("lag after the limit", &first.describe(None));
    session.ask_at(
        "a part of a batch",
        &ShareFetchRequest {
            share_acquire_mode: 1,
            ..first.fetch(3)
        },
        2,
    );
    session.ask("its rest", &second.fetch(5));
    session.ask("below the start", &second.acknowledge(4, 7, &[ACCEPT]));
    session.ask("closed with records", &first.close());
    session.ask("given back", &second.fetch(5));
    session.ask("all accepted", &second.acknowledge(8, 11, &[ACCEPT]));
    session.ask("lag at the end", &first.describe(None));
}

fn dead_letters(session: &mut Session) {
    let mut it = Member::start(session);
    let name = format!("dlq.{}", it.group).into();
    let topic = session.topic_named(name, 1, &[("errors.deadletterqueue.group.enable", "true")]);
    let configure = |session: &mut Session, name: &str, copies| {
        configured(
            session,
            &[
                ("errors.deadletterqueue.topic.name", name),
                ("errors.deadletterqueue.copy.record.enable", copies),
                ("share.delivery.count.limit", "2"),
            ],
        );
    };

    let described = it.describe(None);
    let acknowledge = |session: &mut Session, label, request: ShareAcknowledgeRequest, lag| {
        session.ask(label, &request);
        session.until(label, |session| {
            (session.quietly(&described).groups[0].topics[0].partitions[0].lag == lag).then_some(())
        });
    };
    configure(session, &topic.0, "false");
    session.ask("all", &it.fetch(12));
    acknowledge(
        session,
        "rejected",
        it.acknowledge(0, 1, &[REJECT, ACCEPT]),
        10,
    );

    configure(session, &topic.0, "true");
    acknowledge(
        session,
        "rejected and copied",
        it.acknowledge(2, 5, &[REJECT]),
        6,
    );
    acknowledge(session, "released", it.acknowledge(6, 6, &[RELEASE]), 6);
    session.ask("again", &it.fetch(1));
    acknowledge(session, "given up", it.acknowledge(6, 6, &[RELEASE]), 5);
    configure(session, "dlq.missing", "true");
    acknowledge(
        session,
        "without the topic",
        it.acknowledge(7, 7, &[REJECT]),
        4,
    );

    let other = session.topic_named(format!("{}-other", topic.0).into(), 1, &[]);
    configure(session, &other.0, "true");
    acknowledge(
        session,
        "to a topic that takes none",
        it.acknowledge(8, 8, &[REJECT]),
        3,
    );

    for (topic, count) in [(topic, 6), (other, 0)] {
        let read = session.quietly(&fetch::request(&topic, vec![fetch::partition(0, 0)]));
        let Records::Bytes(bytes) = &read.responses[0].partitions[0].records else {
            panic!("{read:?}")
        };
        let letters =
            batches(bytes).flat_map(|it| it.unwrap().records(&Compressors::default()).unwrap());
        let mut letters = Vec::from_iter(
            letters
                .flatten()
                .map(|it| format!("{:?}", (it.headers, it.key, it.value))),
        );
        letters.sort();
        assert_eq!(letters.len(), count);

        session
            .transcript
            .say(&topic.0, "letters", &letters.concat());
    }
}

fn offsets(session: &mut Session) {
    let mut it = Member::start(session);
    let topic = it.topic.0.clone();
    let missing = session.name("missing");
    let stranger = Member {
        group: session.name("stranger"),
        ..it.clone()
    };
    session.ask("an unknown partition", &it.alter(&topic, 7, 1));
    session.ask("an unknown topic", &it.alter(&missing, 0, 1));
    session.ask(
        "no group id",
        &Member {
            group: Str::default(),
            ..it.clone()
        }
        .alter(&topic, 0, 1),
    );

    session.ask("set", &it.alter(&topic, 0, 6));
    session.ask("described", &it.describe(Some(&topic)));
    session.ask("an unknown topic described", &it.describe(Some(&missing)));
    session.ask("an unknown group described", &stranger.describe(None));
    session.ask("from within a batch", &it.fetch(1));
    session.ask("of an unknown group", &stranger.delete(&topic));
    session.ask("of an unknown topic", &it.delete(&missing));
    session.ask("deleted", &it.delete(&topic));
    session.ask("deleted twice", &it.delete(&topic));
    session.ask("described after that", &it.describe(None));
    session.ask("set again", &it.alter(&topic, 0, 3));
    session.ask(
        "the group deleted",
        &DeleteGroupsRequest {
            groups_names: vec![it.group.clone()],
        },
    );
    session.ask("its state with it", &it.summary(0));
}

fn state(session: &mut Session) {
    let it = Member::start(session);
    let group_id = || it.group.clone();
    let topic_id = it.topic.1;
    let initialize = |state_epoch| {
        let partitions = vec![initialize::PartitionData {
            partition: 0,
            state_epoch,
            start_offset: 10,
        }];
        InitializeShareGroupStateRequest {
            group_id: group_id(),
            topics: vec![initialize::InitializeStateData {
                topic_id,
                partitions,
            }],
        }
    };

    let read = |leader_epoch| {
        let partitions = vec![read::PartitionData {
            partition: 0,
            leader_epoch,
        }];
        ReadShareGroupStateRequest {
            group_id: group_id(),
            topics: vec![read::ReadStateData {
                topic_id,
                partitions,
            }],
        }
    };

    let write = |state_epoch, leader_epoch, start_offset, batches: &[(i64, i64, i8, i16)]| {
        let batch =
            |&(first_offset, last_offset, delivery_state, delivery_count)| write::StateBatch {
                first_offset,
                last_offset,
                delivery_state,
                delivery_count,
            };
        let state_batches = batches.iter().map(batch).collect();
        let partition = write::PartitionData {
            partition: 0,
            state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count: 3,
            state_batches,
        };

        WriteShareGroupStateRequest {
            group_id: group_id(),
            topics: vec![write::WriteStateData {
                topic_id,
                partitions: vec![partition],
            }],
        }
    };

    session.ask("initialized", &initialize(5));
    session.ask("an older state epoch", &initialize(4));
    session.ask("read", &read(3));
    session.ask("no state epoch", &initialize(-1));
    session.ask("no leader epoch", &read(-1));
    session.ask("read by an older leader", &read(2));
    session.ask("written by an older leader", &write(5, 2, 10, &[]));
    session.ask("written for an older state", &write(4, 3, 10, &[]));
    session.ask(
        "written",
        &write(5, 3, 10, &[(10, 30, 0, 2), (40, 45, 2, 1)]),
    );

    session.ask(
        "written over",
        &write(5, 3, 12, &[(15, 17, 2, 2), (25, 35, 0, 1), (46, 50, 2, 1)]),
    );
    session.ask("combined", &read(3));
    session.ask("its summary", &it.summary(0));

    let topics = vec![delete::DeleteStateData {
        topic_id,
        partitions: vec![delete::PartitionData { partition: 0 }],
    }];
    session.ask(
        "deleted",
        &DeleteShareGroupStateRequest {
            group_id: group_id(),
            topics,
        },
    );
    session.ask("read without state", &read(3));
    session.ask("written without state", &write(5, 3, 12, &[]));
    session.ask("nothing", &ReadShareGroupStateRequest::default());
}
