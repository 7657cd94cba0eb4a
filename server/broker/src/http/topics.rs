//! `POST /topics/NAME`: a request's body as records, for webhooks and for clients of Confluent's
//! REST Proxy. Everything that can be checked is checked before the first record is sent.

mod body;
mod limits;
mod producers;
mod schemas;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Path, Request, State};
use axum::http::{HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::post;
use ottla_client::DeliveryError;
use ottla_http::hosts;
use ottla_node::broker::authorizer::{Access, Operation, Resource};
use ottla_node::broker::cluster_view::is_internal;
use ottla_node::controller::names;
use ottla_protocol::ErrorCode;
use serde::Deserialize;
use serde_json::{Value, json};

use self::body::Posted;
use self::limits::LimitsCache;
use self::producers::{Outcome, Producers};
pub use self::schemas::{CompileSchema, Encode, JsonForm, SchemaSource};
use super::Web;
use super::console::{self, ConsoleState};
use super::visitors::ConnectionState;
use crate::security::visitors::AdmittedClient;

const REST_PROXY_TYPE: &str = "application/vnd.kafka.v2+json";

struct RouteState {
    console: Arc<ConsoleState>,
    producers: Producers,
    limits: LimitsCache,
}

#[derive(Deserialize)]
struct Destination {
    topic: String,
    partition: Option<i32>,
}

/// A failed request. Its code is the REST Proxy's: the HTTP status, and perhaps two more digits.
#[derive(Clone, Debug)]
struct Error {
    code: u32,
    message: String,
}

/// Returns the routes that write to topics. The caller must guard them with checks of the `Host`
/// header and the login.
pub(super) fn routes(web: &Web, console: &Arc<ConsoleState>) -> Router<Web> {
    let state = RouteState {
        console: Arc::clone(console),
        producers: Producers::new(web.clone()),
        limits: LimitsCache::default(),
    };
    Router::new()
        .route("/topics/{topic}", post(produce))
        .route("/topics/{topic}/", post(produce))
        .route("/topics/{topic}/partitions/{partition}", post(produce))
        .with_state(Arc::new(state))
}

async fn produce(
    State(state): State<Arc<RouteState>>,
    Path(destination): Path<Destination>,
    ConnectInfo(connection): ConnectInfo<ConnectionState>,
    request: Request,
) -> Result<Response<Body>, Error> {
    let (mut head, body) = request.into_parts();
    if !hosts::is_same_origin(&head.headers) {
        return Err(Error::new(403, "a page of another origin"));
    }
    let client = head.extensions.remove::<Option<AdmittedClient>>().flatten();
    let client = client.ok_or_else(|| Error::new(503, "this node takes no records"))?;
    let topic = &destination.topic;
    client.ask(|access| check_topic(access, topic))?;

    let read = state.console.parts.bodies.read(body).await;
    let (body, _room) = read.map_err(|(status, why)| Error::new(status.as_u16().into(), why))?;
    let mut posted = Posted::parse(&destination, &head, &body)?;
    let producer = state
        .producers
        .of(&client, connection.caller.0, &head.headers)?;
    let ids = producer
        .schemas
        .apply(&state.console.parts, topic, &mut posted)
        .await?;
    state.limits.of(&client, topic).check(topic, &posted)?;

    let outcomes = producer.send(posted.records).await?;
    let mut response = respond(&outcomes, ids, posted.is_rest_proxy);
    if posted.is_rest_proxy {
        let content_type = HeaderValue::from_static(REST_PROXY_TYPE);
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, content_type);
    }
    Ok(response)
}

/// Checks that the client may write to the topic, and create it if it is missing. Another broker
/// would see this node's address, so only this check applies the ACLs that name the client's.
fn check_topic(access: Access<'_>, topic: &str) -> Result<(), Error> {
    if names::validate(topic).is_err() || is_internal(topic) {
        return Err(Error::new(
            400,
            format!("{topic:.249} is no topic that takes records"),
        ));
    }
    if !access.allows(Operation::Write, Resource::Topic(topic)) {
        let needs = ottla_auth::NEEDS_PERMISSION;
        return Err(Error::new(
            40301,
            format!("{needs}Write on the topic {topic}"),
        ));
    }

    let may_create = || {
        let mut resources = [Resource::Topic(topic), Resource::Cluster].into_iter();
        access.config.auto_create_topics_enable
            && resources.any(|resource| access.allows(Operation::Create, resource))
    };
    if access.image.topic(topic).is_none() && !may_create() {
        return Err(Error::new(40401, format!("there is no topic {topic}")));
    }
    Ok(())
}

/// Reports each record's outcome. A webhook's sender looks only at the status, so that is a success
/// only if all records are stored. The REST Proxy's clients expect 200, and look at each record.
fn respond(
    outcomes: &[Outcome],
    [key_id, value_id]: [Option<i32>; 2],
    is_rest_proxy: bool,
) -> Response<Body> {
    let describe = |outcome: &Outcome| match outcome {
        Ok(stored) => {
            json!({"partition": stored.partition, "offset": stored.offset, "error_code": null, "error": null})
        }
        Err(error) => {
            let code = if status_of(error).is_server_error() {
                50003
            } else {
                50002
            };
            json!({"partition": null, "offset": null, "error_code": code, "error": explain(error)})
        }
    };
    let offsets = Value::from_iter(outcomes.iter().map(describe));
    let mut body =
        json!({"offsets": offsets, "key_schema_id": key_id, "value_schema_id": value_id});

    let Some(error) = outcomes.iter().find_map(|outcome| outcome.as_ref().err()) else {
        return console::json(StatusCode::OK, &body);
    };
    let status = status_of(error);
    if is_rest_proxy && status != StatusCode::FORBIDDEN {
        return console::json(StatusCode::OK, &body);
    }
    body["error_code"] = status.as_u16().into();
    body["message"] = format!("not every record was acknowledged: {}", explain(error)).into();
    console::json(status, &body)
}

fn explain(error: &DeliveryError) -> String {
    match error {
        DeliveryError::Refused(code) => code.message().to_owned(),
        DeliveryError::TooLarge { bytes, max } => {
            format!("it has {bytes} bytes, and a request at most {max}")
        }
        DeliveryError::TimedOut => {
            "no acknowledgement came in time, so it may or may not be stored".to_owned()
        }
        DeliveryError::Network(failure) => failure.to_string(),
    }
}

fn status_of(error: &DeliveryError) -> StatusCode {
    match error {
        DeliveryError::Refused(
            ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed,
        ) => StatusCode::FORBIDDEN,
        DeliveryError::Refused(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
        | DeliveryError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
        DeliveryError::Refused(ErrorCode::InvalidRecord) => StatusCode::UNPROCESSABLE_ENTITY,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

impl Error {
    fn new(code: u32, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response<Body> {
        let status = if self.code < 1_000 {
            self.code
        } else {
            self.code / 100
        };
        let status = u16::try_from(status)
            .ok()
            .and_then(|status| status.try_into().ok());
        let body = json!({"error_code": self.code, "message": self.message});
        console::json(status.unwrap_or(StatusCode::BAD_GATEWAY), &body)
    }
}
