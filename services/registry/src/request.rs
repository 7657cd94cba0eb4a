//! A request of Confluent's REST API: its route, its parameters and its body.

use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use crate::error::{Code, Error};
use crate::subject::{self, ANY_CONTEXT, DEFAULT_CONTEXT};

/// A parsed request of the registry's REST API: its route, query parameters and body.
#[derive(Clone, Debug)]
pub struct Request {
    pub(crate) route: Route,
    query: Vec<(String, String)>,
    body: Bytes,
}

/// The operation of the registry's REST API that a request's method and path select.
#[derive(Clone, Debug)]
pub(crate) enum Route {
    Root,
    Types,
    ClusterId,
    ServerVersion,
    Contexts,
    DeleteContext(String),
    Subjects {
        prefix: String,
    },
    Schemas {
        prefix: String,
    },
    /// A lookup by id. The subject, which may be just a context, says where the id is looked for.
    Id {
        id: i32,
        subject: String,
        view: IdView,
    },
    Guid {
        guid: String,
        lists_ids: bool,
    },
    Subject(String, SubjectRoute),
    Config(String, Verb),
    Mode(String, Verb),
}

/// The data that a lookup by schema id asks for: the whole schema, only its text, or the subjects
/// or versions that use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IdView {
    Whole,
    Text,
    Subjects,
    Versions,
}

/// The operation that a REST request performs on one subject.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SubjectRoute {
    Versions,
    Version(VersionId),
    Text(VersionId),
    ReferencedBy(VersionId),
    ByMetadata,
    LookUp,
    Register,
    /// A compatibility test against one version, or against all that the compatibility level
    /// covers.
    Compatibility(Option<VersionId>),
    Delete,
    DeleteVersion(VersionId),
}

/// The HTTP method of a request to a route that accepts `GET`, `PUT` and `DELETE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Get,
    Put,
    Delete,
}

/// A schema version as a request names it: by its number, or as the latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VersionId {
    Latest,
    Number(i32),
}

impl Request {
    /// Finds the route of a request. `target` is the path with its query, percent-encoded.
    ///
    /// # Errors
    /// There is no such route, or a version or an id in the path is no number.
    pub fn parse(method: &str, target: &str, body: Bytes) -> Result<Self, Error> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query = form_urlencoded::parse(query.as_bytes())
            .into_owned()
            .collect();
        let segments = path.split('/').filter(|segment| !segment.is_empty());
        let segments: Result<Vec<_>, _> = segments
            .map(|segment| percent_decode_str(segment).decode_utf8())
            .collect();
        let segments =
            segments.map_err(|_| Error::new(Code::BadRequest, "The path is not UTF-8."))?;
        let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
        let mut request = Self {
            route: Route::Root,
            query,
            body,
        };

        let route = request.find_route(if method == "HEAD" { "GET" } else { method }, &segments)?;
        request.route = route.ok_or_else(|| {
            let has_route = |method| !matches!(request.find_route(method, &segments), Ok(None));
            if ["GET", "POST", "PUT", "DELETE"].into_iter().any(has_route) {
                Error::new(Code::MethodNotAllowed, "HTTP 405 Method Not Allowed")
            } else {
                not_found()
            }
        })?;
        if request.parameter("findTags").is_some() {
            return Err(Error::not_built("tags in schemas (findTags)"));
        }
        Ok(request)
    }

    /// Finds the Schema Registry endpoint for an HTTP method and path; `None` if there is none. A
    /// `/contexts/NAME` prefix selects a schema context, which is a namespace of subjects.
    fn find_route(&self, method: &str, path: &[&str]) -> Result<Option<Route>, Error> {
        let ["contexts", context, path @ ..] = path else {
            return self.route_in(None, method, path);
        };
        let context = format!(".{}", context.trim_matches(':').trim_start_matches('.'));
        if context.contains(':') {
            return Err(Error::new(
                Code::BadRequest,
                "The name of a context has no colon.",
            ));
        }

        match (method, path) {
            ("DELETE", []) => Ok(Some(Route::DeleteContext(context))),
            _ => self.route_in(Some(&context), method, path),
        }
    }

    /// Finds the route for a method and path, qualifying subjects with `context`. Returns `None` if
    /// no route matches.
    fn route_in(
        &self,
        context: Option<&str>,
        method: &str,
        path: &[&str],
    ) -> Result<Option<Route>, Error> {
        let qualified = |name: &str| subject::qualify(context.unwrap_or(DEFAULT_CONTEXT), name);
        let prefix = |default| qualified(self.parameter("subjectPrefix").unwrap_or(default));
        let verb = [
            ("GET", Verb::Get),
            ("PUT", Verb::Put),
            ("DELETE", Verb::Delete),
        ];
        let verb = verb
            .into_iter()
            .find_map(|(name, verb)| (name == method).then_some(verb));
        Ok(Some(match (method, path) {
            ("GET" | "POST", []) => Route::Root,
            ("GET", ["v1", "metadata", "id"]) => Route::ClusterId,
            ("GET", ["v1", "metadata", "version"]) => Route::ServerVersion,
            ("GET", ["contexts"]) => Route::Contexts,
            ("GET", ["subjects"]) => Route::Subjects {
                prefix: prefix(context.map_or(ANY_CONTEXT, |_| "")),
            },
            ("GET", ["schemas"]) => Route::Schemas { prefix: prefix("") },
            ("GET", ["schemas", "types"]) => Route::Types,
            ("GET", ["schemas", "guids", guid, rest @ ..]) if matches!(rest, [] | ["ids"]) => {
                Route::Guid {
                    guid: (*guid).to_owned(),
                    lists_ids: !rest.is_empty(),
                }
            }
            ("GET", ["schemas", "ids", id, rest @ ..]) => {
                let view = match rest {
                    [] => IdView::Whole,
                    ["schema"] => IdView::Text,
                    ["subjects"] => IdView::Subjects,
                    ["versions"] => IdView::Versions,
                    _ => return Ok(None),
                };
                let subject = qualified(self.parameter("subject").unwrap_or_default());
                Route::Id {
                    id: id.parse().map_err(|_| not_found())?,
                    subject,
                    view,
                }
            }
            (_, ["config", scope @ ..]) if scope.len() <= 1 => {
                return Ok(verb.map(|verb| Route::Config(qualified(&scope.concat()), verb)));
            }
            (_, ["mode", scope @ ..]) if scope.len() <= 1 => {
                return Ok(verb.map(|verb| Route::Mode(qualified(&scope.concat()), verb)));
            }
            ("POST", ["compatibility", "subjects", name, "versions", version @ ..])
                if version.len() <= 1 =>
            {
                let version = version
                    .first()
                    .map(|version| VersionId::parse(version))
                    .transpose()?;
                Route::Subject(qualified(name), SubjectRoute::Compatibility(version))
            }
            (_, ["subjects", name, rest @ ..]) => {
                return Ok(subject_route(method, rest)?
                    .map(|route| Route::Subject(qualified(name), route)));
            }
            _ => return Ok(None),
        }))
    }

    /// Returns the first value of the query parameter `name`, if any.
    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters(name).next()
    }

    /// Iterates over all values of the query parameter `name`.
    pub(crate) fn parameters<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.query
            .iter()
            .filter(move |(key, _)| key == name)
            .map(|(_, value)| &**value)
    }

    /// Whether a query parameter is `true`, in any case: Python's client writes `True`.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.parameter(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the items that the parameters `offset` and `limit` select, and at most `limit_max`.
    pub(crate) fn page<T>(
        &self,
        items: impl Iterator<Item = T>,
        limit_max: usize,
    ) -> Result<Vec<T>, Error> {
        let number = |name| match self.parameter(name).map(str::parse::<i64>) {
            Some(Err(_)) => Err(Error::new(
                Code::BadRequest,
                format!("The parameter {name} is no number."),
            )),
            number => Ok(number.and_then(|number| usize::try_from(number.ok()?).ok())),
        };
        let limit = number("limit")?.filter(|limit| (1..limit_max).contains(limit));
        Ok(items
            .skip(number("offset")?.unwrap_or(0))
            .take(limit.unwrap_or(limit_max))
            .collect())
    }

    /// Parses the body as JSON. It may begin with a byte order mark.
    pub(crate) fn body<T: DeserializeOwned>(&self) -> Result<T, Error> {
        let json = self
            .body
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(&self.body);
        serde_json::from_slice(json).map_err(|error| {
            if json.trim_ascii().is_empty() {
                Error {
                    error_code: 422,
                    message: "The request has no body; send JSON.".to_owned(),
                }
            } else {
                Error::new(
                    Code::BadRequest,
                    format!("The body is not the JSON of this route: {error:.300}"),
                )
            }
        })
    }
}

/// Matches an HTTP method and the path segments after `/subjects/{subject}` to an operation.
/// Returns `None` if there is no such route.
fn subject_route(method: &str, path: &[&str]) -> Result<Option<SubjectRoute>, Error> {
    Ok(Some(match (method, path) {
        ("POST", []) => SubjectRoute::LookUp,
        ("DELETE", []) => SubjectRoute::Delete,
        ("GET", ["metadata"]) => SubjectRoute::ByMetadata,
        ("GET", ["versions"]) => SubjectRoute::Versions,
        ("POST", ["versions"]) => SubjectRoute::Register,
        ("GET", ["versions", version]) => SubjectRoute::Version(VersionId::parse(version)?),
        ("DELETE", ["versions", version]) => {
            SubjectRoute::DeleteVersion(VersionId::parse(version)?)
        }
        ("GET", ["versions", version, "schema"]) => SubjectRoute::Text(VersionId::parse(version)?),
        ("GET", ["versions", version, "referencedby"]) => {
            SubjectRoute::ReferencedBy(VersionId::parse(version)?)
        }
        ("POST", ["versions", _, "tags"]) => return Err(Error::not_built("tags in schemas")),
        _ => return Ok(None),
    }))
}

impl VersionId {
    /// Parses a subject's version in a request: a positive number, or `latest` or `-1` for the
    /// newest.
    fn parse(text: &str) -> Result<Self, Error> {
        match text.trim().parse() {
            Ok(number @ 1..) => Ok(Self::Number(number)),
            Ok(-1) => Ok(Self::Latest),
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Self::Latest),
            _ => Err(Error::new(
                Code::InvalidVersion,
                format!(
                    "The specified version '{text:.40}' is not a valid version id. Allowed values are between \
                     [1, 2^31-1] and the string \"latest\""
                ),
            )),
        }
    }

    /// Returns the version number, or -1 for the latest.
    pub(crate) fn number(self) -> i32 {
        match self {
            Self::Latest => -1,
            Self::Number(number) => number,
        }
    }
}

/// Builds the schema registry's generic HTTP 404 error.
fn not_found() -> Error {
    Error::new(Code::NotFound, "HTTP 404 Not Found")
}
