//! `/iceberg/v1`: Iceberg's REST catalog, read only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequestParts, Path, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, header};
use axum::response::IntoResponse as _;
use axum::routing::{any, get, post};
use axum::{Extension, Router};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_base::tree::IntoTree as _;
use ottla_bucket::{Address, DEFAULT_REGION};
use ottla_http::{Caller, Login, Operation, Refusal};
use ottla_process::now_ms;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::keys::{LIFETIME_S, TOKEN_PREFIX};
use super::{ErrorResponse, Service, json_response, parameter};
use crate::catalog::{Builtin, TableName};
use crate::error::Error;
use crate::keys::{S3_ENDPOINT, S3_KEY_ID, S3_PATH_STYLE, S3_REGION, S3_SECRET};
use crate::warehouse::{SERVED_BUCKET, StorageKind};

pub(super) const PREFIX: &str = "/iceberg/";
/// The advertised endpoints. Clients then skip the others, such as views.
const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

type HandlerResult = Result<Response<Body>, ErrorResponse>;

/// An authenticated client of the Iceberg catalog. It has presented a password, a token that the
/// brokers accept, or a token issued by the lake.
struct CatalogCaller(Caller);

/// Builds the routes of the read-only Iceberg REST catalog under `/iceberg`.
pub(super) fn routes() -> Router<Arc<Service>> {
    Router::new()
        .route("/iceberg/v1/oauth/tokens", post(token))
        .route("/iceberg/v1/config", get(config))
        .route(
            "/iceberg/v1/namespaces",
            get(namespaces).fallback(reject_unsupported),
        )
        .route(
            "/iceberg/v1/namespaces/{namespace}",
            get(namespace).fallback(reject_unsupported),
        )
        .route(
            "/iceberg/v1/namespaces/{namespace}/tables",
            get(tables).fallback(reject_unsupported),
        )
        .route(
            "/iceberg/v1/namespaces/{namespace}/tables/{table}",
            get(table).fallback(reject_unsupported),
        )
        .route("/iceberg/{*other}", any(reject_unsupported))
}

impl FromRequestParts<Arc<Service>> for CatalogCaller {
    type Rejection = ErrorResponse;

    async fn from_request_parts(
        request: &mut Parts,
        service: &Arc<Service>,
    ) -> Result<Self, ErrorResponse> {
        let mut headers = request.headers.clone();
        let token = headers
            .get(header::AUTHORIZATION)
            .and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        if let Some(token) =
            token.filter(|token| service.has_logins && token.starts_with(TOKEN_PREFIX))
        {
            let login = service
                .keys
                .decrypt_token(token, now_ms() / 1_000)
                .and_then(|login| HeaderValue::try_from(login).ok());
            headers.insert(header::AUTHORIZATION, login.ok_or(Refusal::NoLogin)?);
        }

        let caller = request
            .extensions
            .get::<Login>()
            .ok_or(Refusal::NoLogin)?
            .check(&headers)
            .await?;
        match &service.lake.catalog_url {
            Some(url) => Err(ErrorResponse::new(
                StatusCode::NOT_FOUND,
                format!("the tables are in the catalog {url}"),
            )),
            None => Ok(Self(caller)),
        }
    }
}

/// Handles `POST /iceberg/v1/oauth/tokens`, which issues a catalog token. OAuth's client
/// credentials are a Kafka user's name and password.
async fn token(
    State(service): State<Arc<Service>>,
    Extension(login): Extension<Login>,
    mut headers: HeaderMap,
    form: Bytes,
) -> Response<Body> {
    let refuse = |status, error: &str, why: &str| {
        json_response(status, &json!({"error": error, "error_description": why}))
    };
    if let (Some(name), Some(secret)) = (
        parameter(&form, "client_id"),
        parameter(&form, "client_secret"),
    ) {
        let basic = format!(
            "Basic {}",
            BASE64_STANDARD.encode(format!("{name}:{secret}"))
        );
        headers.extend(
            HeaderValue::try_from(basic)
                .ok()
                .map(|value| (header::AUTHORIZATION, value)),
        );
    }

    // Java renews a token by exchanging it, and sends its password if that is refused.
    let given = headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    let checked = if service.has_logins && !given.starts_with("Basic ") {
        Err(Refusal::NoLogin)
    } else {
        login.check(&headers).await
    };

    match checked.map(|_| service.keys.token(given, now_ms() / 1_000)) {
        Ok(Ok(token)) => {
            let kind = "urn:ietf:params:oauth:token-type:access_token";
            let body = json!({
                "access_token": token,
                "token_type": "bearer",
                "expires_in": LIFETIME_S,
                "issued_token_type": kind,
            });
            (
                [(header::CACHE_CONTROL, "no-store")],
                json_response(StatusCode::OK, &body),
            )
                .into_response()
        }
        Err(refusal @ Refusal::NoLogin) => refuse(
            StatusCode::UNAUTHORIZED,
            "invalid_client",
            &refusal.to_string(),
        ),
        _ => refuse(
            StatusCode::SERVICE_UNAVAILABLE,
            "invalid_request",
            &Refusal::Unreachable.to_string(),
        ),
    }
}

/// Handles `GET /iceberg/v1/config`, which lists the supported endpoints.
async fn config(_: CatalogCaller) -> Response<Body> {
    json_response(
        StatusCode::OK,
        &json!({"defaults": {}, "overrides": {}, "endpoints": ENDPOINTS}),
    )
}

/// Lists the catalog's namespaces. None of them has children.
async fn namespaces(
    _: CatalogCaller,
    State(service): State<Arc<Service>>,
    uri: Uri,
) -> HandlerResult {
    let parent = parameter(uri.query().unwrap_or_default().as_bytes(), "parent")
        .filter(|parent| !parent.is_empty());
    let children = match parent {
        Some(parent) => service.tables_in(&parent).await.map(|_| Vec::new())?,
        None => service
            .namespaces()
            .await?
            .into_iter()
            .map(|name| [name])
            .collect(),
    };
    Ok(json_response(
        StatusCode::OK,
        &json!({"namespaces": children}),
    ))
}

/// Describes a namespace, or for `HEAD` only confirms that it exists.
async fn namespace(
    _: CatalogCaller,
    State(service): State<Arc<Service>>,
    method: Method,
    Path(name): Path<String>,
) -> HandlerResult {
    service.tables_in(&name).await?;
    let body = json!({"namespace": [name], "properties": {}});
    Ok(if method == Method::HEAD {
        StatusCode::NO_CONTENT.into_response()
    } else {
        json_response(StatusCode::OK, &body)
    })
}

/// Lists the tables of a namespace whose topics the caller may read.
async fn tables(
    CatalogCaller(caller): CatalogCaller,
    State(service): State<Arc<Service>>,
    Path(namespace): Path<String>,
) -> HandlerResult {
    let tables = service.tables_in(&namespace).await?;
    let allowed = caller
        .topics_allowing(
            Operation::Read,
            tables.iter().map(|(table, _)| table.topic.as_str()),
        )
        .await?;
    let tables = tables
        .iter()
        .filter(|(table, _)| allowed.contains(table.topic.as_str()));
    let identifiers: Vec<_> = tables
        .map(|(table, _)| json!({"namespace": [namespace], "name": table.name}))
        .collect();
    Ok(json_response(
        StatusCode::OK,
        &json!({"identifiers": identifiers}),
    ))
}

/// Responds with a table's metadata and the settings for reading its files, if the caller may read
/// its topic.
async fn table(
    CatalogCaller(caller): CatalogCaller,
    State(service): State<Arc<Service>>,
    Path((namespace, name)): Path<(String, String)>,
    method: Method,
    headers: HeaderMap,
) -> HandlerResult {
    #[derive(Serialize)]
    #[serde(rename_all = "kebab-case")]
    struct Loaded<'a> {
        metadata_location: &'a str,
        metadata: &'a RawValue,
        config: BTreeMap<&'static str, String>,
    }

    // Spark finds `kafka.orders.snapshots` by first failing to load a table of that name.
    let unknown = || ErrorResponse {
        kind: "NoSuchTableException",
        ..ErrorResponse::new(
            StatusCode::NOT_FOUND,
            format!("Table does not exist: {namespace:.249}.{name:.249}"),
        )
    };
    let tables = service.tables_in(&namespace).await;
    let tables = tables.map_err(|error| {
        if error.status == StatusCode::NOT_FOUND {
            unknown()
        } else {
            error
        }
    })?;
    let (table, location) = tables
        .iter()
        .find(|(table, _)| table.name == name)
        .ok_or_else(unknown)?;

    caller.need_on_topic(Operation::Read, &table.topic).await?;
    if method == Method::HEAD {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }

    // This read comes first, since a bucket's response may correct its region.
    let metadata = service.lake.home.warehouse.get(location).await?;
    let metadata = serde_json::from_slice(&metadata).map_err(Error::from)?;
    let loaded = json_response(
        StatusCode::OK,
        &Loaded {
            metadata_location: location,
            metadata,
            config: service.reader_properties(table, &headers),
        },
    );
    Ok(([(header::CACHE_CONTROL, "no-store")], loaded).into_response())
}

/// Rejects a request that the Iceberg REST catalog has no route for. A read gets 404. A write gets
/// 403, since the catalog is read-only.
async fn reject_unsupported(_: CatalogCaller, method: Method) -> ErrorResponse {
    match method {
        Method::GET | Method::HEAD => ErrorResponse::new(
            StatusCode::NOT_FOUND,
            "this catalog has namespaces and tables",
        ),
        _ => ErrorResponse::new(
            StatusCode::FORBIDDEN,
            "this catalog is read only: a table is written from its topic",
        ),
    }
}

impl Service {
    /// Returns the properties with which the reader that sent `headers` gets a table's files.
    fn reader_properties(
        &self,
        table: &TableName,
        headers: &HeaderMap,
    ) -> BTreeMap<&'static str, String> {
        if let StorageKind::Bucket(bucket) = &self.lake.home.warehouse.place {
            return bucket_properties(bucket.address());
        }

        // ClickHouse joins the endpoint and a file's path rightly only after a slash.
        let agent = headers
            .get(header::USER_AGENT)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default();
        let slash = if agent.is_empty() || agent.contains("ClickHouse") {
            "/"
        } else {
            ""
        };
        let mut properties = bucket_properties(Address {
            name: SERVED_BUCKET.to_owned(),
            region: DEFAULT_REGION.to_owned(),
            endpoint: Some(self.url_for(headers) + slash),
            is_path_style: true,
        });

        let (key, secret) = self.keys.issue_access_key(table, now_ms() / 1_000);
        properties.extend([
            (S3_KEY_ID.name, key),
            (S3_SECRET.name, secret),
            // Trino takes a catalog's key only together with a token. Nothing checks it.
            ("s3.session-token", "unused".to_owned()),
        ]);
        properties
    }

    /// Lists the Iceberg catalog's namespaces. They come in pairs: one for data tables and one for
    /// error tables. All ordinary topics share a pair, and each database under change data capture
    /// has its own.
    async fn namespaces(&self) -> Result<BTreeSet<String>, Error> {
        self.lake.state.catch_up().await?;
        let tables = self.lake.state.read();
        let names = tables
            .entries
            .keys()
            .flat_map(|topic| tables.names(topic))
            .chain(TableName::records_and_errors("", None));
        Ok(names.map(|name| name.namespace).into_set())
    }

    /// Lists a namespace's tables, each with the URL of its metadata.
    async fn tables_in(&self, namespace: &str) -> Result<Vec<(TableName, String)>, ErrorResponse> {
        if !self.namespaces().await?.contains(namespace) {
            let failure = ErrorResponse::new(
                StatusCode::NOT_FOUND,
                format!("Namespace does not exist: {namespace:.249}"),
            );
            return Err(ErrorResponse {
                kind: "NoSuchNamespaceException",
                ..failure
            });
        }

        let tables = self.lake.state.read();
        let names = tables.entries.keys().flat_map(|topic| tables.names(topic));
        Ok(names
            .filter(|name| name.namespace == namespace)
            .filter_map(|name| Builtin::location(&tables, &name).map(|location| (name, location)))
            .collect())
    }
}

/// Describes a bucket under the names of Iceberg's libraries for Java, Python and Rust.
fn bucket_properties(address: Address) -> BTreeMap<&'static str, String> {
    let always = [
        (S3_REGION.name, address.region.clone()),
        ("client.region", address.region),
        (S3_PATH_STYLE.name, address.is_path_style.to_string()),
    ];
    let endpoint = address.endpoint.map(|url| (S3_ENDPOINT.name, url));
    always.into_iter().chain(endpoint).into_map()
}
