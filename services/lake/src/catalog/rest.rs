//! A team's own catalog, by Iceberg's REST.
//!
//! The commits are posted here, since a transaction of `iceberg` would apply an append again to a
//! newer table, and so double the rows of a writer that was replaced.

use std::collections::HashMap;

use async_trait::async_trait;
use axum::http::{Method, StatusCode};
use iceberg::TableRequirement;
use iceberg::spec::{MAIN_BRANCH, Schema, SnapshotReference, TableMetadataBuildResult};
use ottla_auth::Keys;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::sync::Mutex;

use super::{Catalog, TableName, Version};
use crate::endpoint::{Endpoint, HttpResponse};
use crate::error::{Error, Result};
use crate::keys as key;

/// A client of an external Iceberg REST catalog.
pub(crate) struct Rest {
    endpoint: Endpoint,
    /// The path of the configuration, which names the catalog's warehouse.
    config_path: String,
    login: Login,
    session: Mutex<Option<Session>>,
}

/// The way to authenticate to the REST catalog: not at all, by a bearer token or by OAuth client
/// credentials.
enum Login {
    None,
    Token(String),
    /// An OAuth server, and the client's id, secret and scope.
    Client(Endpoint, [String; 3]),
}

/// The authorization header and path prefix that a login to the catalog has yielded.
#[derive(Clone)]
struct Session {
    authorization: Option<String>,
    /// `/v1`, and the prefix that the catalog has asked for.
    base: String,
}

impl Rest {
    /// Creates a client of the catalog at `url` from the `catalog.` settings, without contacting
    /// it. The error names the file, line and key.
    pub(crate) fn new(url: &str, keys: &Keys) -> Result<Self, String> {
        let own = keys.below("catalog.");
        let endpoint =
            Endpoint::external(url, &own).map_err(|why| key::CATALOG.blame(keys, why))?;
        let form = |pairs: &[(&str, &str)]| {
            form_urlencoded::Serializer::new(String::new())
                .extend_pairs(pairs)
                .finish()
        };
        let login = match (
            key::CATALOG_TOKEN.get(keys),
            key::CATALOG_CREDENTIAL.get(keys),
        ) {
            (Some(token), _) => Login::Token(token.to_owned()),
            (None, Some(credential)) => {
                let (id, secret) = credential
                    .split_once(':')
                    .ok_or_else(|| key::CATALOG_CREDENTIAL.blame(keys, "it is ID:SECRET"))?;
                let usual = format!("{}/v1/oauth/tokens", endpoint.url);
                let server =
                    Endpoint::external(key::CATALOG_TOKEN_URL.get(keys).unwrap_or(&usual), &own);
                let credentials = [id, secret, key::CATALOG_SCOPE.get(keys)].map(str::to_owned);
                Login::Client(
                    server.map_err(|why| key::CATALOG_TOKEN_URL.blame(keys, why))?,
                    credentials,
                )
            }
            (None, None) => Login::None,
        };

        let query = key::CATALOG_WAREHOUSE
            .get(keys)
            .map(|name| format!("?{}", form(&[("warehouse", name)])));
        let config_path = format!("/v1/config{}", query.unwrap_or_default());
        Ok(Self {
            endpoint,
            config_path,
            login,
            session: Mutex::default(),
        })
    }

    /// Sends a request to the catalog, and retries once with a new login if the token has expired.
    async fn call(&self, method: Method, path: &str, body: String) -> Result<HttpResponse> {
        let answer = self
            .call_once(false, method.clone(), path, body.clone())
            .await;
        match answer {
            // The token has expired.
            Ok(answer) if [401, 419].contains(&answer.status.as_u16()) => {
                self.call_once(true, method, path, body).await
            }
            answer => answer,
        }
        .map_err(Error::Catalog)
    }

    /// Sends one request to the Iceberg REST catalogue, without retrying. Logs in first if there is
    /// no session, or if `logs_in` forces a fresh login.
    async fn call_once(
        &self,
        logs_in: bool,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<HttpResponse, String> {
        let Session {
            authorization,
            base,
        } = {
            let mut session = self.session.lock().await;
            match session.as_ref() {
                Some(session) if !logs_in => session.clone(),
                _ => session.insert(self.log_in().await?).clone(),
            }
        };
        self.endpoint
            .call(
                method,
                &format!("{base}{path}"),
                authorization.as_deref(),
                body,
            )
            .await
    }

    /// Obtains a bearer token if a login is configured, and fetches the REST catalog's
    /// configuration to learn its path prefix.
    async fn log_in(&self) -> Result<Session, String> {
        let token = match &self.login {
            Login::None => None,
            Login::Token(token) => Some(token.clone()),
            Login::Client(server, credentials) => Some(server.token(credentials).await?),
        };
        let authorization = token.map(|token| format!("Bearer {token}"));
        let asked = self.endpoint.call(
            Method::GET,
            &self.config_path,
            authorization.as_deref(),
            String::new(),
        );
        let config = asked.await?.json()?;
        let prefix = config["overrides"]["prefix"]
            .as_str()
            .or(config["defaults"]["prefix"].as_str());
        let prefix = prefix.filter(|prefix| !prefix.is_empty());
        Ok(Session {
            authorization,
            base: prefix.map_or_else(|| "/v1".into(), |prefix| format!("/v1/{prefix}")),
        })
    }
}

#[async_trait]
impl Catalog for Rest {
    fn is_shared(&self) -> bool {
        true
    }

    async fn load(&self, name: &TableName) -> Result<Option<Version>> {
        let answer = self.call(Method::GET, &path(name), String::new()).await?;
        (answer.status != StatusCode::NOT_FOUND)
            .then(|| parse_version(&answer))
            .transpose()
    }

    async fn create(&self, name: &TableName, schema: Schema, folder: String) -> Result<Version> {
        // The namespace may exist or need an administrator. Creating the table reports any problem.
        self.call(
            Method::POST,
            "/namespaces",
            json!({"namespace": [name.namespace]}).to_string(),
        )
        .await?;

        let table = json!({
            "name": name.name,
            "location": folder,
            "schema": schema,
            "properties": {"format-version": "2"},
        });
        let tables = format!("/namespaces/{}/tables", name.namespace);
        parse_version(&self.call(Method::POST, &tables, table.to_string()).await?)
    }

    async fn commit(
        &self,
        name: &TableName,
        base: &Version,
        next: TableMetadataBuildResult,
    ) -> Result<Version> {
        let others = base
            .references
            .iter()
            .filter(|(name, _)| *name != MAIN_BRANCH);
        let others = others.map(|(name, reference)| TableRequirement::RefSnapshotIdMatch {
            r#ref: name.clone(),
            snapshot_id: Some(reference.snapshot_id),
        });
        let base = &base.metadata;
        let requirements = [
            TableRequirement::UuidMatch { uuid: base.uuid() },
            TableRequirement::RefSnapshotIdMatch {
                r#ref: MAIN_BRANCH.into(),
                snapshot_id: base.current_snapshot_id(),
            },
            TableRequirement::CurrentSchemaIdMatch {
                current_schema_id: base.current_schema_id(),
            },
            TableRequirement::LastAssignedFieldIdMatch {
                last_assigned_field_id: base.last_column_id(),
            },
            TableRequirement::DefaultSpecIdMatch {
                default_spec_id: base.default_partition_spec_id(),
            },
        ];

        let requirements: Vec<_> = requirements.into_iter().chain(others).collect();
        let commit = json!({
            "identifier": {"namespace": [name.namespace], "name": name.name},
            "requirements": requirements,
            "updates": next.changes,
        });
        parse_version(
            &self
                .call(Method::POST, &path(name), commit.to_string())
                .await?,
        )
    }

    async fn drop_table(&self, name: &TableName) -> Result {
        match self
            .call(Method::DELETE, &path(name), String::new())
            .await?
        {
            answer if answer.status == StatusCode::NOT_FOUND => Ok(()),
            answer => answer.json().map(drop).map_err(Error::Catalog),
        }
    }
}

/// The login stays out of logs.
impl std::fmt::Debug for Rest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rest")
            .field("url", &self.endpoint.url)
            .finish_non_exhaustive()
    }
}

/// Returns the table's URL path in the REST catalog, `/namespaces/{namespace}/tables/{table}`.
fn path(name: &TableName) -> String {
    // A path has no `+` for a space.
    let table = String::from_iter(form_urlencoded::byte_serialize(name.name.as_bytes()))
        .replace('+', "%20");
    format!("/namespaces/{}/tables/{table}", name.namespace)
}

/// Parses an Iceberg REST catalog's response into the table's current version: its metadata, and
/// that file's location. Status 409 becomes `Error::Conflict`.
fn parse_version(answer: &HttpResponse) -> Result<Version> {
    #[derive(Deserialize)]
    #[serde(rename_all = "kebab-case")]
    struct Loaded<'a> {
        metadata_location: String,
        #[serde(borrow)]
        metadata: &'a RawValue,
    }

    /// `TableMetadata` does not list them.
    #[derive(Deserialize)]
    struct References {
        #[serde(default)]
        refs: HashMap<String, SnapshotReference>,
    }

    if answer.status == StatusCode::CONFLICT {
        return Err(Error::Conflict);
    }
    if !answer.status.is_success() {
        answer.json().map_err(Error::Catalog)?;
    }

    let Loaded {
        metadata_location,
        metadata,
    } = serde_json::from_slice(&answer.body)?;
    let References { refs } = serde_json::from_str(metadata.get())?;
    Ok(Version {
        metadata: serde_json::from_str(metadata.get())?,
        location: metadata_location,
        references: refs,
    })
}
