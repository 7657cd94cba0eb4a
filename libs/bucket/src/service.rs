//! Ottla's HTTP client as the transport of `object_store`, which signs and retries.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::header::{AUTHORIZATION, HOST};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper_util::client::legacy;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind as Kind, HttpRequest, HttpResponse, HttpResponseBody,
    HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions};
use ottla_link::http_client::{Client, Proxies, io_error, redirect};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::{Sleep, sleep};

const REDIRECTS_MAX: usize = 10;

#[derive(Debug)]
pub(crate) struct Connector;

#[derive(Debug)]
struct Service {
    client: Client,
    /// From the start of a request to the end of its response's body.
    timeout: Duration,
    allows_http: bool,
}

struct TimedBody {
    body: Incoming,
    deadline: Pin<Box<Sleep>>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let service = Service::new(options).map(HttpClient::new);
        service.map_err(|source| object_store::Error::Generic { store: "HTTP client", source })
    }
}

impl Service {
    fn new(options: &ClientOptions) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let text = |key| options.get_config_value(&key).unwrap_or_default();
        let duration = |key| text(key).parse().map(jiff::SignedDuration::unsigned_abs);
        let proxies = match options.get_config_value(&Key::ProxyUrl) {
            Some(url) => Proxies::named(&url, &text(Key::ProxyExcludes))
                .ok_or("the proxy's address must be http://HOST:PORT or https://HOST:PORT")?,
            None => Proxies::from_environment(),
        };
        // A trust store in Java's options is meant for Kafka, and would lack Amazon's authorities.
        let (mut roots, of_proxy) = (RootCertStore::empty(), text(Key::ProxyCaCertificate));
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(of_proxy.as_bytes()).flatten());
        #[allow(deprecated, reason = "ring is the only provider here")]
        let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let tls = tls.with_safe_default_protocol_versions()?.with_root_certificates(roots);
        Ok(Self {
            client: Client::configured(tls.with_no_client_auth(), proxies, duration(Key::ConnectTimeout)?),
            timeout: duration(Key::Timeout)?,
            allows_http: ["1", "true", "on", "yes", "y"].contains(&&*text(Key::AllowHttp).to_lowercase()),
        })
    }
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.allows_http && request.uri().scheme_str() != Some("https") {
            return Err(HttpError::new_boxed(Kind::InvalidRequest, "the address must be of HTTPS".into()));
        }
        let mut deadline = Box::pin(sleep(self.timeout));
        for _ in 0..=REDIRECTS_MAX {
            let sent = self.client.request(request.clone().map(|it| it.map_err(io::Error::other).boxed()));
            let response = tokio::select! {
                response = sent => response.map_err(|error| HttpError::new(kind(&error), io_error(&error)))?,
                () = &mut deadline => return Err(timed_out()),
            };
            let may_follow = request.method().is_safe() || matches!(response.status().as_u16(), 307 | 308);
            let Some(uri) = redirect(request.uri(), &response).filter(|_| may_follow) else {
                return Ok(response.map(|body| HttpResponseBody::new(TimedBody { body, deadline })));
            };
            if uri.authority() != request.uri().authority() {
                for name in [AUTHORIZATION.as_str(), HOST.as_str(), "x-amz-security-token"] {
                    request.headers_mut().remove(name);
                }
            }
            *request.uri_mut() = uri;
        }
        Err(HttpError::new_boxed(Kind::Unknown, "too many redirects".into()))
    }
}

/// `object_store` repeats an interrupted request only if it is idempotent, and the others always.
fn kind(error: &legacy::Error) -> Kind {
    match error.source().and_then(|cause| cause.downcast_ref::<hyper::Error>()) {
        _ if error.is_connect() => Kind::Connect,
        Some(it) if it.is_closed() || it.is_canceled() || it.is_incomplete_message() => Kind::Request,
        _ => Kind::Interrupted,
    }
}

fn timed_out() -> HttpError {
    HttpError::new(Kind::Timeout, io::Error::from(io::ErrorKind::TimedOut))
}

impl Body for TimedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if self.deadline.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Some(Err(timed_out())));
        }
        Pin::new(&mut self.body).poll_frame(cx).map_err(|error| HttpError::new(Kind::Interrupted, error))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use object_store::ObjectStoreExt as _;
    use ottla_link::links::wait;

    use super::*;

    /// Gives each response on a connection of its own, which stays open unless it is empty.
    fn server(responses: &'static [&str]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for response in responses {
                let mut stream = BufReader::new(listener.accept().unwrap().0);
                while stream.read_line(&mut String::new()).unwrap() > 2 {}
                stream.get_mut().write_all(response.as_bytes()).unwrap();
                if !response.is_empty() {
                    _ = io::copy(&mut stream, &mut io::sink());
                }
            }
        });
        url
    }

    #[test]
    fn a_request_outlasts_a_closed_connection_and_a_redirect_and_its_refusal_has_a_code() {
        let url = server(&[
            "",
            "HTTP/1.0 307 Moved\r\nLocation: /other\r\nContent-Length: 0\r\n\r\n",
            "HTTP/1.0 404 No\r\nContent-Length: 25\r\n\r\n<Code>NoSuchBucket</Code>",
        ]);
        let (endpoint, key_id, secret) = (Some(&*url), Some("id"), Some("secret"));
        let bucket = crate::Bucket { name: "b", region: "r", endpoint, is_path_style: true, key_id, secret };
        let store = bucket.builder().unwrap().build().unwrap();
        let error = wait(store.get(&"AccessDenied".into())).unwrap_err();
        assert_eq!(crate::response_element(&error, "Code"), Some("NoSuchBucket"), "{error}");
        assert_eq!(crate::response_element(&io::Error::from(error), "Code"), Some("NoSuchBucket"));
    }

    #[test]
    fn a_head_or_a_body_that_stalls_times_out() {
        let options = ClientOptions::new().with_allow_http(true).with_timeout(Duration::from_millis(200));
        for response in [&["HTTP/1.1 2"], &["HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n1"]] {
            let request = http::Request::get(server(response)).body(Bytes::new().into()).unwrap();
            let service = Service::new(&options).unwrap();
            let read = wait(async { service.call(request).await?.into_body().bytes().await });
            assert_eq!(read.unwrap_err().kind(), Kind::Timeout);
        }
    }
}
