//! Ottla's HTTP client as the transport of `object_store`, which signs and retries.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use http::header::{AUTHORIZATION, HOST, HeaderValue, USER_AGENT};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper_util::client::legacy;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind as Kind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions};
use ottla_link::http_client::{Client, io_error, redirect};
use tokio::sync::watch;
use tokio::time::{Sleep, sleep};

use crate::options::{InvalidOption, Options};
use crate::upload::{Upload, wait_for_stall};

const REDIRECTS_MAX: usize = 10;
/// The response header in which S3 names a bucket's region.
pub(crate) const BUCKET_REGION: &str = "x-amz-bucket-region";

/// The factory from which `object_store` gets its HTTP client.
#[derive(Debug)]
pub(crate) struct Connector;

/// The HTTP transport through which `object_store` sends its requests: Ottla's client, with overall
/// and read timeouts.
#[derive(Debug)]
struct Service {
    client: Client,
    /// The longest time from the start of a request to the end of its response's body.
    timeout: Duration,
    /// The longest time in which the request or its response may make no progress.
    read_timeout: Duration,
    user_agent: Option<HeaderValue>,
    allows_http: bool,
}

/// A response body with an overall deadline and a timeout for each read.
struct TimedBody {
    body: Incoming,
    deadline: Pin<Box<Sleep>>,
    read_timeout: Duration,
    /// The timer of `read_timeout`, which runs only while a read waits.
    read_deadline: Option<Pin<Box<Sleep>>>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let service = Service::new(options).map(HttpClient::new);
        service.map_err(|source| object_store::Error::Generic {
            store: "HTTP client",
            source,
        })
    }
}

impl Service {
    /// Creates the HTTP transport for `object_store`, with the TLS, proxy and timeout settings in
    /// `options`.
    fn new(options: &ClientOptions) -> Result<Self, InvalidOption> {
        let options = Options(options);
        let connect_timeout = options
            .duration(Key::ConnectTimeout)?
            .unwrap_or(Duration::MAX);
        Ok(Self {
            client: Client::with_pool(
                options.tls()?,
                options.proxies()?,
                connect_timeout,
                &options.client_builder()?,
            ),
            timeout: options.duration(Key::Timeout)?.unwrap_or(Duration::MAX),
            read_timeout: options.duration(Key::ReadTimeout)?.unwrap_or(Duration::MAX),
            user_agent: options.parse(Key::UserAgent)?,
            allows_http: options.is_on(Key::AllowHttp),
        })
    }
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.allows_http && request.uri().scheme_str() != Some("https") {
            return Err(HttpError::new_boxed(
                Kind::InvalidRequest,
                "the address must be of HTTPS".into(),
            ));
        }

        if let Some(user_agent) = &self.user_agent {
            request.headers_mut().insert(USER_AGENT, user_agent.clone());
        }

        let read_timeout = self.read_timeout;
        let mut deadline = Box::pin(sleep(self.timeout));
        for _ in 0..=REDIRECTS_MAX {
            let (reporter, progress) = watch::channel(());
            let sent = self.client.request(
                request
                    .clone()
                    .map(|body| Upload::new(body, reporter).boxed()),
            );
            let response = tokio::select! {
                response = sent => response.map_err(|error| HttpError::new(classify_error(&error), io_error(&error)))?,
                () = &mut deadline => return Err(timed_out()),
                () = wait_for_stall(progress, read_timeout) => return Err(timed_out()),
            };
            let may_follow =
                request.method().is_safe() || matches!(response.status().as_u16(), 307 | 308);
            // A request for another region needs a new signature, which the adapter makes.
            let location = if may_follow && !response.headers().contains_key(BUCKET_REGION) {
                redirect(request.uri(), &response)
            } else {
                None
            };

            let Some(uri) = location else {
                let timed = |body| TimedBody {
                    body,
                    deadline,
                    read_timeout,
                    read_deadline: None,
                };
                return Ok(response.map(timed).map(HttpResponseBody::new));
            };

            if uri.authority() != request.uri().authority() {
                for name in [
                    AUTHORIZATION.as_str(),
                    HOST.as_str(),
                    "x-amz-security-token",
                ] {
                    request.headers_mut().remove(name);
                }
            }
            *request.uri_mut() = uri;
        }

        Err(HttpError::new_boxed(
            Kind::Unknown,
            "too many redirects".into(),
        ))
    }
}

/// Classifies an HTTP client error so that `object_store` can decide whether to retry. A failed
/// connection attempt or a prematurely closed connection is always retried. Any other error is
/// `Interrupted`, which is retried only for an idempotent request.
fn classify_error(error: &legacy::Error) -> Kind {
    match error
        .source()
        .and_then(|cause| cause.downcast_ref::<hyper::Error>())
    {
        _ if error.is_connect() => Kind::Connect,
        Some(cause)
            if cause.is_closed() || cause.is_canceled() || cause.is_incomplete_message() =>
        {
            Kind::Request
        }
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

        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_ready() {
            self.read_deadline = None;
            return frame.map_err(|error| HttpError::new(Kind::Interrupted, error));
        }

        let read_timeout = self.read_timeout;
        let read_deadline = self
            .read_deadline
            .get_or_insert_with(|| Box::pin(sleep(read_timeout)));
        read_deadline
            .as_mut()
            .poll(cx)
            .map(|()| Some(Err(timed_out())))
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
        let settings = crate::Settings {
            name: "b",
            endpoint: Some(&url),
            key_id: Some("id"),
            secret: Some("secret"),
            ..Default::default()
        };

        let store = settings.open(|builder| builder).unwrap().store;
        let error = wait(store.get(&"AccessDenied".into())).unwrap_err();
        assert_eq!(
            crate::response_element(&error, "Code"),
            Some("NoSuchBucket"),
            "{error}"
        );
        assert_eq!(
            crate::response_element(&io::Error::from(error), "Code"),
            Some("NoSuchBucket")
        );
    }

    fn get(url: &str, settings: &[(Key, &str)]) -> Result<Bytes, HttpError> {
        let mut options = ClientOptions::new()
            .with_allow_http(true)
            .with_timeout_disabled();
        for (key, value) in settings {
            options = options.with_config(*key, *value);
        }
        let request = http::Request::get(url).body(Bytes::new().into()).unwrap();
        let service = Service::new(&options).unwrap();
        wait(async { service.call(request).await?.into_body().bytes().await })
    }

    #[test]
    fn a_head_or_a_body_that_stalls_times_out() {
        for key in [Key::Timeout, Key::ReadTimeout] {
            for response in [
                &["HTTP/1.1 2"],
                &["HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n1"],
            ] {
                assert_eq!(
                    get(&server(response), &[(key, "200ms")])
                        .unwrap_err()
                        .kind(),
                    Kind::Timeout
                );
            }
        }
    }

    /// Returns the head of the request that a server with a self-signed certificate receives.
    fn head_received(settings: &[(Key, &str)]) -> String {
        let identity = rcgen::generate_simple_self_signed(["elsewhere".to_owned()]).unwrap();
        let key = identity.signing_key.serialize_der().try_into().unwrap();
        #[allow(deprecated, reason = "ring is the only provider here")]
        let tls = rustls::ServerConfig::builder().with_no_client_auth();
        let tls = tls
            .with_single_cert(vec![identity.cert.der().clone()], key)
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let connection = rustls::ServerConnection::new(tls.into()).unwrap();
            let stream = rustls::StreamOwned::new(connection, listener.accept().unwrap().0);
            let lines = BufReader::new(stream).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).collect()
        });
        get(&url, settings).unwrap_err();
        server.join().unwrap()
    }

    #[test]
    fn the_options_choose_the_trust_the_user_agent_and_the_protocol() {
        let any_server = (Key::AllowInvalidCertificates, "true");
        assert_eq!(head_received(&[]), "");
        assert!(
            head_received(&[any_server, (Key::UserAgent, "shop")]).contains("User-Agent: shop")
        );
        assert_eq!(
            head_received(&[any_server, (Key::Http2Only, "true")]),
            "PRI * HTTP/2.0"
        );
    }
}
