//! Sizes and throughput, which the pages of the cluster and of its topics share.

use std::cell::RefCell;

use ottla_protocol::messages::DescribeLogDirsRequest;

use crate::model::health::{Storage, Throughput};
use crate::prelude::*;

pub(super) const EVERY_MS: u32 = 5_000;
/// A broker adds up all its logs for each answer.
const STORAGE_EVERY_MS: u32 = 15_000;
/// The first rate needs two samples.
const FIRST_SAMPLE_MS: u32 = 1_000;

thread_local! {
    /// Of the cluster, and of the topic that was looked at last. They outlive their pages.
    static THROUGHPUTS: RefCell<[(String, Throughput); 2]> = RefCell::default();
}

/// It fails only if no broker answers.
#[hook]
pub(super) fn use_storage() -> Load<Storage> {
    use_load((), STORAGE_EVERY_MS, |()| async {
        let brokers = kafka::brokers().await?;
        let request = || DescribeLogDirsRequest { topics: None };
        let responses =
            join_all(brokers.iter().map(|id| kafka::ask(To::Broker(*id), (1, 4), request()))).await;
        let (mut storage, mut failure) = (Storage::default(), Ok(()));
        for (broker, response) in brokers.into_iter().zip(responses) {
            match response {
                Ok(response) => {
                    check(response.error_code, None, || Acl::cluster("Describe"))?;
                    storage.add(broker, response);
                }
                Err(problem) => failure = Err(problem),
            }
        }
        if storage.disks.is_empty() { failure.map(|()| storage) } else { Ok(storage) }
    })
}

/// The plot of one topic, or with an empty name of all that are not internal.
#[hook]
pub(super) fn use_throughput(topic: &str) -> Html {
    use_load(topic.to_owned(), EVERY_MS, |topic| async move {
        sample(&topic).await?;
        if rates(&topic).is_empty() {
            clock::sleep(FIRST_SAMPLE_MS).await;
            sample(&topic).await?;
        }
        Ok(())
    });
    let series = Series { name: String::new(), points: rates(topic) };
    plot(t("쓰기 처리량", "Throughput"), t("레코드/초", "records/s"), &[series])
}

async fn sample(topic: &str) -> Outcome<()> {
    let mut topics = kafka::metadata((!topic.is_empty()).then_some(&[topic])).await?.topics;
    topics.retain(|own| !own.is_internal || own.name == topic);
    let ends = kafka::offsets(&topics, kafka::LATEST).await;
    with_throughput(topic, |throughput| throughput.sample(clock::now_ms(), ends));
    Ok(())
}

fn rates(topic: &str) -> Vec<(i64, f64)> {
    with_throughput(topic, |throughput| throughput.rates.points())
}

fn with_throughput<T>(topic: &str, act: impl FnOnce(&mut Throughput) -> T) -> T {
    THROUGHPUTS.with_borrow_mut(|throughputs| {
        let kept = &mut throughputs[usize::from(!topic.is_empty())];
        if kept.0 != topic {
            *kept = (topic.to_owned(), Throughput::default());
        }
        act(&mut kept.1)
    })
}
