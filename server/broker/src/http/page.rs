//! The playground, the console and the manual: from inside the binary, or from the folder
//! `OTTLA_PAGE`.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::PathBuf;
use std::sync::{LazyLock, OnceLock};

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use axum::response::IntoResponse as _;
use ottla_base::tree::IntoTree as _;
pub use ottla_http::plain;
use tokio::sync::OnceCell;

/// The files built into the binary, by path. It is empty unless the page was built before a release
/// build of this binary. A file takes no memory until it is first requested.
static EMBEDDED: LazyLock<BTreeMap<&str, EmbeddedFile>> = LazyLock::new(|| {
    let files: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/page.rs"));
    files
        .iter()
        .map(|&(path, bytes)| {
            (
                path,
                EmbeddedFile {
                    bytes,
                    file: OnceLock::new(),
                    plain: OnceCell::new(),
                },
            )
        })
        .into_map()
});

/// The folder from which a binary without embedded files serves the page. It has no default, since
/// a `dist` in the working directory may be anybody's.
static FOLDER: LazyLock<Option<PathBuf>> = LazyLock::new(|| folder_of(env::var_os("OTTLA_PAGE")));

/// The file in the page's folder that shows the progress of a running build.
const BUILDING: &str = "building.txt";

/// Tells the user of a binary without the page how to get it.
pub(crate) const MISSING: &str = "this binary has no page: `cargo xtask install` or `cargo xtask dist` in Ottla's repository builds one that has it";

/// Tells the user of a binary with the other pages where the manual is.
const MANUAL_MISSING: &str = "This binary was built without the manual. Read it in the folder docs of Ottla's repository, or build a binary that has it by `cargo xtask install`.";
const MANUAL_INDEX: &str = "docs/index.html";

/// A static file's content, plain or compressed.
#[derive(Clone)]
struct File {
    bytes: Bytes,
    /// The ETag, a hash of the content.
    tag: HeaderValue,
}

/// A static web file that is compiled into the binary.
struct EmbeddedFile {
    bytes: &'static [u8],
    file: OnceLock<File>,
    /// Its content without Brotli, once a client has needed that.
    plain: OnceCell<File>,
}

/// Serves any static file of the playground, the console or the manual.
pub(crate) async fn serve(request: Request) -> Response<Body> {
    match request.uri().path() {
        "/console" => redirect_to_console(&request),
        "/docs" => (StatusCode::FOUND, [(header::LOCATION, "docs/")]).into_response(),
        path => respond(request.method(), path, request.headers()).await,
    }
}

/// Redirects to `console/`. The location is relative, so that it works behind a proxy's prefix.
pub(crate) fn redirect_to_console(request: &Request) -> Response<Body> {
    let query = request
        .uri()
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    (
        StatusCode::FOUND,
        [(header::LOCATION, format!("console/{query}"))],
    )
        .into_response()
}

/// Responds to a request for a static file. A path without an extension gets an HTML page. That is
/// the console below `/console/`, a page of the manual below `/docs/`, and the playground
/// elsewhere.
pub(crate) async fn respond(method: &Method, path: &str, headers: &HeaderMap) -> Response<Body> {
    if method != Method::GET && method != Method::HEAD {
        return plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n");
    }

    let path = path.trim_start_matches('/');
    let is_route = !path
        .rsplit('/')
        .next()
        .is_some_and(|name| name.contains('.'));
    let path = &if is_route {
        document_of(path)
    } else {
        path.to_owned()
    };
    let takes_brotli = header_values(headers, header::ACCEPT_ENCODING).any(|coding| {
        coding
            .split(';')
            .next()
            .is_some_and(|name| name.trim() == "br")
    });

    let compressed = if takes_brotli {
        find(&format!("{path}.br")).await
    } else {
        None
    };
    let is_compressed = compressed.is_some();
    let found = match compressed {
        Some(file) => Some(file),
        None => find(path).await,
    };

    match found {
        Some(file) => file_response(headers, path, file, is_compressed),
        None if path.starts_with("docs/") => match find(MANUAL_INDEX).await {
            Some(_) => plain(StatusCode::NOT_FOUND, "the manual has no such page\n"),
            None => html(
                StatusCode::NOT_FOUND,
                format!("<!doctype html><title>Ottla</title><p>{MANUAL_MISSING}</p>"),
            ),
        },
        None if is_route => match find(BUILDING).await {
            Some(file) => build_progress_page(&String::from_utf8_lossy(&file.bytes)),
            None => html(
                StatusCode::OK,
                format!("<!doctype html><title>Ottla</title><p>{MISSING}</p>"),
            ),
        },
        None => plain(StatusCode::NOT_FOUND, "no such file\n"),
    }
}

/// Returns the path of the HTML file to serve for a URL path that has no extension.
fn document_of(route: &str) -> String {
    match route.split_once('/') {
        Some(("console", _)) => "console/index.html".to_owned(),
        Some(("docs", _)) if route.ends_with('/') => format!("{route}index.html"),
        Some(("docs", _)) => format!("{route}.html"),
        _ => "index.html".to_owned(),
    }
}

/// Responds with the file, or with 304 if the browser has it already.
fn file_response(asked: &HeaderMap, path: &str, file: File, is_compressed: bool) -> Response<Body> {
    let is_known = header_values(asked, header::IF_NONE_MATCH)
        .any(|tag| tag.trim_start_matches("W/").as_bytes() == file.tag.as_bytes());
    let mut response = Response::new(Body::empty());
    let headers = response.headers_mut();
    headers.insert(header::ETAG, file.tag);
    headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));

    // The page's script can read this header, and learns from it that a cluster serves it.
    headers.insert("server-timing", HeaderValue::from_static("ottla"));
    if is_known {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        return response;
    }

    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static(media_type(path)),
    );
    if is_compressed {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("br"));
    }
    *response.body_mut() = Body::from(file.bytes);
    response
}

/// Returns the comma-separated values of all headers with this name.
fn header_values(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Returns the folder in `OTTLA_PAGE`. An empty value must not expose the working directory.
fn folder_of(variable: Option<OsString>) -> Option<PathBuf> {
    variable.filter(|path| !path.is_empty()).map(PathBuf::from)
}

/// Looks up a static file in the binary or, if no files are embedded, in the page's folder.
async fn find(path: &str) -> Option<File> {
    if !EMBEDDED.is_empty() {
        return match EMBEDDED.get(path) {
            Some(file) => Some(file.stored()),
            None => EMBEDDED.get(&*format!("{path}.br"))?.decompressed().await,
        };
    }

    let folder = FOLDER.as_ref()?;
    // Only plain names below the folder: nothing climbs out of it.
    let is_plain = |name: &str| !name.is_empty() && !name.starts_with('.') && !name.contains('\\');
    if !path.split('/').all(is_plain) {
        return None;
    }

    let path = folder.join(path);
    let read = move || std::fs::read(path).map(|bytes| File::new(bytes.into()));
    tokio::task::spawn_blocking(read).await.ok()?.ok()
}

impl EmbeddedFile {
    fn stored(&self) -> File {
        let new = || File::new(Bytes::from_static(self.bytes));
        self.file.get_or_init(new).clone()
    }

    /// Browsers take Brotli only over HTTPS and from localhost.
    async fn decompressed(&self) -> Option<File> {
        let mut bytes = self.bytes;
        let decompress = move || {
            let mut plain = Vec::new();
            brotli_decompressor::BrotliDecompress(&mut bytes, &mut plain)?;
            std::io::Result::Ok(File::new(plain.into()))
        };
        let new = async || tokio::task::spawn_blocking(decompress).await?;
        self.plain.get_or_try_init(new).await.ok().cloned()
    }
}

impl File {
    /// Wraps the contents of a static file, and computes its ETag from them.
    fn new(bytes: Bytes) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(&bytes);
        let tag = format!("\"{:016x}\"", hasher.finish());
        Self {
            bytes,
            tag: HeaderValue::try_from(tag).expect("digits between quotes"),
        }
    }
}

fn media_type(path: &str) -> &'static str {
    match path.rsplit('.').next().unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "wasm" => "application/wasm",
        "css" => "text/css; charset=utf-8",
        "json" | "map" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "ico" => "image/x-icon",
        "woff2" => "font/woff2",
        "txt" | "md" => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}

/// Returns a page that shows the build's progress, and reloads until the real one exists.
fn build_progress_page(progress: &str) -> Response<Body> {
    let progress = progress.replace('&', "&amp;").replace('<', "&lt;");
    let text = format!(
        "<!doctype html><html lang=\"ko\"><meta charset=\"utf-8\"><meta http-equiv=\"refresh\" content=\"2\">\
         <title>Ottla</title><h1>Ottla</h1><p>페이지를 빌드하는 중입니다. The page is being built.</p><pre>{progress}</pre></html>"
    );
    let mut response = html(StatusCode::SERVICE_UNAVAILABLE, text);
    response
        .headers_mut()
        .insert(header::RETRY_AFTER, HeaderValue::from_static("2"));
    response
}

/// Builds a response whose body is the HTML in `text`.
fn html(status: StatusCode, text: String) -> Response<Body> {
    let mut response = plain(status, text);
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/html; charset=utf-8"),
    );
    response
}

/// Tells whether this build can serve the web UI, either from files embedded in the binary or from
/// a folder.
pub(crate) fn is_there() -> bool {
    !EMBEDDED.is_empty() || FOLDER.is_some()
}

/// Tells whether the manual is among the web files that are served.
pub(crate) fn has_manual() -> bool {
    if EMBEDDED.is_empty() {
        return FOLDER
            .as_ref()
            .is_some_and(|folder| folder.join(MANUAL_INDEX).is_file());
    }
    EMBEDDED.keys().any(|path| path.starts_with(MANUAL_INDEX))
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    #[test]
    fn names_and_types() {
        assert_eq!(media_type("page_bg.wasm"), "application/wasm");
        assert_eq!(media_type("a/b/LICENSE"), "application/octet-stream");
        let documents = ["docs/", "docs/sql/language", "console/topics/a", "docs"].map(document_of);
        assert_eq!(
            documents,
            [
                MANUAL_INDEX,
                "docs/sql/language.html",
                "console/index.html",
                "index.html"
            ]
        );
    }

    #[tokio::test]
    async fn a_file_that_the_browser_has_is_not_sent_again() {
        let ask = |tags: &str, bytes: &'static str| {
            let asked =
                HeaderMap::from_iter([(header::IF_NONE_MATCH, tags.parse().expect("a value"))]);
            file_response(
                &asked,
                "page.js",
                File::new(bytes.into()),
                bytes == "compressed",
            )
        };
        let first = ask("\"another\"", "plain");
        assert_eq!(first.status(), StatusCode::OK);

        let tag = first.headers()[header::ETAG].to_str().expect("text");
        for tags in [tag.to_owned(), format!("\"another\", W/{tag}")] {
            let again = ask(&tags, "plain");
            assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
            for name in ["etag", "vary", "cache-control", "server-timing"] {
                assert_eq!(again.headers()[name], first.headers()[name]);
            }

            assert!(
                to_bytes(again.into_body(), 0)
                    .await
                    .expect("nothing")
                    .is_empty()
            );
            assert_eq!(ask(&tags, "compressed").status(), StatusCode::OK);
        }
    }

    #[tokio::test]
    async fn a_compressed_file_is_also_served_plain() {
        let file = EmbeddedFile {
            bytes: b"\x8b\x02\x80Ottla\n\x03",
            file: OnceLock::new(),
            plain: OnceCell::new(),
        };
        let plain = file.decompressed().await.expect("it is Brotli");
        assert_eq!(plain.bytes, "Ottla\n");
        assert_ne!(plain.tag, file.stored().tag);
    }

    #[tokio::test]
    async fn nothing_climbs_out_of_the_folder() {
        for path in [
            "../Cargo.toml",
            "a/../../Cargo.toml",
            "/etc/hosts.conf",
            ".git/config.x",
            "a//b.js",
        ] {
            assert!(find(path).await.is_none(), "{path}");
        }
    }

    #[tokio::test]
    async fn what_is_being_built_says_how_far_it_is() {
        let response = build_progress_page("1 of 3: <compiling>");
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        let body = to_bytes(response.into_body(), 4_096).await.expect("a body");
        let text = String::from_utf8(body.to_vec()).expect("text");
        assert!(text.contains("1 of 3: &lt;compiling>"), "{text}");
    }

    #[test]
    fn no_folder_is_served_unasked() {
        assert_eq!(folder_of(None), None);
        assert_eq!(folder_of(Some("".into())), None);
        assert_eq!(folder_of(Some("mine".into())), Some(PathBuf::from("mine")));
    }
}
