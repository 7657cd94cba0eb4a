//! The async producer.

use std::collections::BTreeMap;

use ottla_base::time::Now;
use ottla_client::producer::{self, TransactionConfig, TransactionOutcome, TransactionStatus};
use ottla_client::{DeliveryError, LinkEvent, ProducerRecord, RecordId, RecordMetadata};
use ottla_log::record::Compressors;
use ottla_protocol::ErrorCode;
use ottla_tools::failure::undelivered;
use tokio::sync::oneshot;

use super::worker::{Driven, Turn, Worker};
use super::{CLIENT_ID, Config, Error, rng};

/// Writes records. Calls of [`Producer::send`] that are under way together share batches.
#[derive(Debug)]
pub struct Producer(Worker<Sending>);

#[derive(Debug)]
struct Sending {
    producer: producer::Producer,
    waiting: BTreeMap<RecordId, oneshot::Sender<Result<RecordMetadata, DeliveryError>>>,
}

impl Producer {
    pub fn new(config: &Config) -> Result<Self, Error> {
        let mut settings = config.properties.producer(CLIENT_ID).map_err(Error::Invalid)?;
        settings.session.bootstrap = config.bootstrap()?;
        let producer = match config.properties.get("transactional.id") {
            None => producer::Producer::new(settings, rng()),
            Some(id) => {
                let timeout_ms =
                    config.properties.number("transaction.timeout.ms", 60_000).map_err(Error::Invalid)?;
                let transactions =
                    TransactionConfig { transactional_id: id.into(), timeout_ms, uses_kip_890: true };
                producer::Producer::transactional(settings, transactions, rng())
            }
        };
        Worker::start(config, Sending { producer, waiting: BTreeMap::new() }).map(Self)
    }

    /// Takes the record at once, so records keep the order of the calls. The future tells where it
    /// was written; dropping the future does not take the record back.
    pub fn send(&self, record: ProducerRecord) -> impl Future<Output = Result<RecordMetadata, Error>> {
        let (tell, mut told) = oneshot::channel();
        self.0.with(|it, now| it.waiting.insert(it.producer.send(now, record), tell));
        async move { Ok(self.0.until(|_, _| told.try_recv().ok()).await??) }
    }

    /// Waits until every record is written or has failed. A dropped producer sends no more.
    pub async fn flush(&self) -> Result<(), Error> {
        self.0.until(|it, _| it.producer.is_idle().then_some(())).await
    }

    /// Needs `transactional.id`. The first call fences the id's earlier producers.
    pub async fn begin_transaction(&self) -> Result<(), Error> {
        self.step(producer::Producer::begin_transaction, "a transaction is open already").await.map(drop)
    }

    /// Commits once all records are written. If one fails, it aborts and returns that error.
    pub async fn commit_transaction(&self) -> Result<(), Error> {
        match self.step(producer::Producer::commit_transaction, "no transaction is open").await? {
            Some(TransactionOutcome::Committed) => Ok(()),
            Some(TransactionOutcome::Aborted(Some(error))) => Err(error.into()),
            _ => Err(ErrorCode::TransactionAbortable.into()),
        }
    }

    pub async fn abort_transaction(&self) -> Result<(), Error> {
        self.step(producer::Producer::abort_transaction, "no transaction is open").await.map(drop)
    }

    async fn step(
        &self,
        step: fn(&mut producer::Producer) -> bool,
        misfit: &str,
    ) -> Result<Option<TransactionOutcome>, Error> {
        let settled = |it: &mut Sending, _| match it.producer.transaction_status() {
            None => Some(Err(Error::Invalid("transactions need a transactional.id".into()))),
            Some(TransactionStatus::Busy) => None,
            Some(TransactionStatus::Failed(code)) => Some(Err(code.into())),
            Some(TransactionStatus::Open) => Some(Ok(None)),
            Some(TransactionStatus::Ready(outcome)) => Some(Ok(outcome)),
        };
        self.0.until(settled).await??;
        if !self.0.with(|it, _| step(&mut it.producer)) {
            return Err(Error::Invalid(misfit.into()));
        }
        self.0.until(settled).await?
    }
}

impl Driven for Sending {
    fn turn(&mut self, now: Now, compressors: &Compressors, event: Option<LinkEvent>) -> Turn {
        event.into_iter().for_each(|event| self.producer.handle(now, compressors, event));
        self.producer.tick(now, compressors);
        for delivery in self.producer.take_deliveries() {
            if let Some(tell) = self.waiting.remove(&delivery.id) {
                let _ = tell.send(delivery.outcome);
            }
        }
        (self.producer.session().take_effects(), self.producer.deadline())
    }
}

impl From<DeliveryError> for Error {
    fn from(error: DeliveryError) -> Self {
        let sentence = undelivered(&error).message;
        match error {
            DeliveryError::Refused(code) => Self::Refused(code, sentence),
            DeliveryError::TooLarge { .. } => Self::Invalid(sentence),
            DeliveryError::TimedOut | DeliveryError::Network(_) => Self::Unreachable(sentence),
        }
    }
}
