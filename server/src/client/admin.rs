//! The async admin client.

use ottla_base::time::Now;
use ottla_client::{Destination, LinkEvent, Reply, Session};
use ottla_log::record::Compressors;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest, MetadataRequest};
use ottla_protocol::{ErrorCode, Request, Str};
use ottla_tools::failure::Refusal;

use super::worker::{Driven, Turn, Worker};
use super::{CLIENT_ID, Config, Error};

const TIMEOUT_MS: i32 = 25_000;

/// Manages topics, and sends any other request.
#[derive(Debug)]
pub struct Admin(Worker<Asking>);

#[derive(Debug)]
struct Asking {
    session: Session,
    replies: Vec<Reply>,
}

impl Admin {
    pub fn new(config: &Config) -> Result<Self, Error> {
        let mut settings = config.properties.session(CLIENT_ID).map_err(Error::Invalid)?;
        settings.bootstrap = config.bootstrap()?;
        Worker::start(config, Asking { session: Session::new(settings), replies: Vec::new() }).map(Self)
    }

    /// -1 stands for the broker's default.
    pub async fn create_topic(
        &mut self,
        name: &str,
        num_partitions: i32,
        replication_factor: i16,
    ) -> Result<(), Error> {
        let topic =
            CreatableTopic { name: name.into(), num_partitions, replication_factor, ..Default::default() };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
        let answer = self.call(&Destination::Any, (2, 7), request).await?;
        answer.topics.into_iter().try_for_each(|it| check(it.error_code, it.error_message))
    }

    pub async fn delete_topic(&mut self, name: &str) -> Result<(), Error> {
        let request = DeleteTopicsRequest {
            topic_names: vec![name.into()],
            timeout_ms: TIMEOUT_MS,
            topics: Vec::new(),
        };
        let answer = self.call(&Destination::Any, (1, 5), request).await?;
        answer.responses.into_iter().try_for_each(|it| check(it.error_code, it.error_message))
    }

    /// Names and numbers of partitions, without internal topics.
    pub async fn topics(&mut self) -> Result<Vec<(String, usize)>, Error> {
        let request = MetadataRequest { topics: None, ..Default::default() };
        let topics = self.call(&Destination::Any, (1, 12), request).await?.topics.into_iter();
        Ok(topics
            .filter(|it| !it.is_internal)
            .filter_map(|it| Some((it.name?.into(), it.partitions.len())))
            .collect())
    }

    /// Sends a request once, at the highest of these versions that the broker speaks.
    pub async fn call<R>(
        &mut self,
        to: &Destination,
        versions: (i16, i16),
        request: R,
    ) -> Result<R::Response, Error>
    where
        R: Request + Send + Sync + 'static,
    {
        let give_up = self.0.with(|it, now| now.monotonic.plus_ms(it.session.config().request_timeout_ms));
        let ready = self.0.until(|it, now| match it.session.is_ready() {
            true => Some(Ok(())),
            false => (now.monotonic >= give_up)
                .then(|| Err(Error::Unreachable("no bootstrap server answers".into()))),
        });
        ready.await??;
        let id = self.0.with(|it, now| it.session.send(now.monotonic, to, versions, request));
        let id = id.ok_or_else(|| Error::Unreachable(format!("the cluster has no {to:?}")))?;
        let reply = self.0.until(|it, _| it.replies.drain(..).find(|reply| reply.id == id)).await?;
        reply.decode().map_err(|failure| Error::Unreachable(Refusal::from(failure).message))
    }
}

impl Driven for Asking {
    fn turn(&mut self, now: Now, _: &Compressors, event: Option<LinkEvent>) -> Turn {
        event.into_iter().for_each(|event| self.session.handle(now.monotonic, event));
        self.session.tick(now.monotonic);
        self.replies.extend(self.session.take_replies(now.monotonic));
        (self.session.take_effects(), self.session.deadline())
    }
}

fn check(code: i16, message: Option<Str>) -> Result<(), Error> {
    match (ErrorCode::of(code), message) {
        (ErrorCode::None, _) => Ok(()),
        (code, Some(message)) => Err(Error::Refused(code, message.into())),
        (code, None) => Err(code.into()),
    }
}
