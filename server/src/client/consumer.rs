//! The async consumer.

use ottla_base::time::Now;
use ottla_client::{ConsumerEvent, ConsumerRecord, LinkEvent, consumer};
use ottla_log::record::Compressors;
use ottla_protocol::ErrorCode;

use super::worker::{Driven, Turn, Worker};
use super::{CLIENT_ID, Config, Error, rng};

/// Reads topics: with `group.id` its share of their partitions, else all of them.
#[derive(Debug)]
pub struct Consumer {
    worker: Worker<Reading>,
    records_max: usize,
}

#[derive(Debug)]
struct Reading {
    consumer: consumer::Consumer,
    /// The next poll returns it.
    failure: Option<Error>,
    committed: Option<Result<(), ErrorCode>>,
}

impl Consumer {
    pub fn subscribe(config: &Config, topics: &[&str]) -> Result<Self, Error> {
        let mut properties = config.properties.clone();
        // The thread would commit records that the caller is still working on.
        properties.set_default("enable.auto.commit", "false");
        let mut settings = properties.consumer(CLIENT_ID).map_err(Error::Invalid)?;
        settings.session.bootstrap = config.bootstrap()?;
        let protocol = properties.group_protocol(&mut rng()).map_err(Error::Invalid)?;
        let records_max = properties.number("max.poll.records", 500).map_err(Error::Invalid)?.max(1);
        let topics = topics.iter().map(|topic| (*topic).into()).collect();
        let consumer = consumer::Consumer::subscribe(settings, topics).with_protocol(protocol);
        let worker = Worker::start(config, Reading { consumer, failure: None, committed: None })?;
        Ok(Self { worker, records_max })
    }

    /// Waits for at least one record. Dropping the future loses none.
    pub async fn poll(&mut self) -> Result<Vec<ConsumerRecord>, Error> {
        let polled = self.worker.until(|it, _| match it.failure.take() {
            Some(error) => Some(Err(error)),
            None => Some(it.consumer.poll(self.records_max)).filter(|records| !records.is_empty()).map(Ok),
        });
        polled.await?
    }

    /// Commits the records polled so far, of the partitions that it still has. Needs `group.id`.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.worker.with(|Reading { consumer, committed, .. }, now| {
            let has_read = consumer.assignment().any(|partition| consumer.position(partition).is_some());
            let unsent = if has_read { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(()) };
            *committed = (!consumer.commit(now.monotonic)).then_some(unsent);
        });
        Ok(self.worker.until(|it, _| it.committed.take()).await??)
    }

    /// Leaves the group. A consumer that is only dropped is missed after its session.
    pub async fn close(self) -> Result<(), Error> {
        self.worker.with(|it, now| it.consumer.close(now.monotonic));
        self.worker.until(|it, _| it.consumer.is_closed().then_some(())).await
    }
}

impl Driven for Reading {
    fn turn(&mut self, now: Now, compressors: &Compressors, event: Option<LinkEvent>) -> Turn {
        event.into_iter().for_each(|event| self.consumer.handle(now, compressors, event));
        self.consumer.tick(now, compressors);
        for event in self.consumer.take_events() {
            let failure = match event {
                ConsumerEvent::Assigned(_) | ConsumerEvent::Revoked => continue,
                ConsumerEvent::Committed { error, .. } => {
                    self.committed = Some(error.map_or(Ok(()), Err));
                    continue;
                }
                ConsumerEvent::Fatal(code) => code.into(),
                ConsumerEvent::TopicError(topic, code) => {
                    Error::Refused(code, format!("{topic}: {}", code.message()))
                }
                ConsumerEvent::NoOffset((topic, index)) => {
                    Error::Invalid(format!("{topic}-{index} has no committed offset: set auto.offset.reset"))
                }
                ConsumerEvent::Corrupt((topic, index), why) => {
                    Error::Refused(ErrorCode::CorruptMessage, format!("{topic}-{index}: {why}"))
                }
            };
            self.failure.get_or_insert(failure);
        }
        (self.consumer.session().take_effects(), self.consumer.deadline())
    }
}
