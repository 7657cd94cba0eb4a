//! The transport that learns from a bucket's refusals: its region, and whether it takes checksums.
//!
//! `object_store` fixes both when a client is built. Asking first would need the permission to
//! list, and a store that responds at the start. So a refused request is amended, signed again and
//! repeated here, and later requests are amended before they are sent.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::header::AUTHORIZATION;
use http::{HeaderName, HeaderValue, Method, StatusCode, Uri};
use hyper::body::Bytes;
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind as Kind, HttpRequest, HttpResponse,
    HttpService,
};

use crate::address::{Address, is_plain_name};
use crate::service::BUCKET_REGION;
use crate::{element, service};

/// The errors by which stores other than Amazon's refuse the headers of checksums.
const CHECKSUM_REFUSALS: [&str; 3] = ["InvalidArgument", "InvalidRequest", "NotImplemented"];
/// The errors of a request for another region, besides a redirect.
const REGION_REFUSALS: [&str; 2] = [
    "AuthorizationHeaderMalformed",
    "IllegalLocationConstraintException",
];

/// The state that all clones of a bucket's client share.
#[derive(Debug)]
pub(crate) struct Adaptation {
    /// The address for which `object_store` builds its requests.
    configured: Address,
    credentials: AwsCredentialProvider,
    learned: Mutex<Form>,
}

/// The form in which a bucket accepts requests.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Form {
    region: String,
    has_checksums: bool,
}

/// The factory from which `object_store` gets its [`Adapter`].
#[derive(Debug)]
pub(crate) struct Connector(pub(crate) Arc<Adaptation>);

#[derive(Debug)]
struct Adapter {
    client: HttpClient,
    bucket: Arc<Adaptation>,
}

impl Adaptation {
    pub(crate) fn new(configured: Address, credentials: AwsCredentialProvider) -> Self {
        let form = Form {
            region: configured.region.clone(),
            has_checksums: true,
        };
        Self {
            configured,
            credentials,
            learned: Mutex::new(form),
        }
    }

    /// Returns the bucket's address as far as it is known.
    pub(crate) fn address(&self) -> Address {
        let region = self.learned().region.clone();
        let endpoint = self.configured.endpoint.as_deref();
        Address {
            endpoint: endpoint.map(|url| self.in_region(url, &region)),
            region,
            ..self.configured.clone()
        }
    }

    fn learned(&self) -> MutexGuard<'_, Form> {
        self.learned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves a URL of Amazon's to another region. Other stores have one host for all regions.
    fn in_region(&self, url: &str, region: &str) -> String {
        let host_end = url
            .match_indices('/')
            .nth(2)
            .map_or(url.len(), |(at, _)| at);
        let (origin, path) = url.split_at(host_end);
        let configured = format!(".{}.amazonaws.com", self.configured.region);
        origin.replace(&configured, &format!(".{region}.amazonaws.com")) + path
    }

    /// Turns a request of `object_store` into the given form.
    async fn amend(&self, mut request: HttpRequest, form: &Form) -> Result<HttpRequest, HttpError> {
        let checksums = checksum_headers(&request);
        let headers = request.headers_mut();
        let is_unchanged = checksums.is_empty() && form.region == self.configured.region;
        // A session of S3 Express has a key of its own, and needs no amendment.
        if is_unchanged || headers.contains_key("x-amz-s3session-token") {
            return Ok(request);
        }

        if !form.has_checksums {
            for name in checksums {
                headers.remove(name);
            }
        } else if headers.contains_key("x-amz-checksum-sha256") {
            // AWS's own libraries add this, and some stores with Object Lock look only for it.
            headers.insert(
                "x-amz-sdk-checksum-algorithm",
                HeaderValue::from_static("SHA256"),
            );
        }

        let url = self.in_region(&request.uri().to_string(), &form.region);
        *request.uri_mut() = Uri::try_from(url).map_err(invalid)?;
        self.sign_again(request, &form.region).await
    }

    /// Replaces a request's signature, if it has one. The body is not hashed again.
    async fn sign_again(
        &self,
        mut request: HttpRequest,
        region: &str,
    ) -> Result<HttpRequest, HttpError> {
        let headers = request.headers_mut();
        if headers.remove(AUTHORIZATION).is_none() {
            return Ok(request);
        }

        headers.remove("x-amz-security-token");
        let digest = headers
            .get("x-amz-content-sha256")
            .and_then(|digest| hex::decode(digest).ok());
        let credential = self.credentials.get_credential().await.map_err(invalid)?;
        AwsAuthorizer::new(&credential, "s3", region)
            .with_sign_payload(digest.is_some())
            .try_authorize(&mut request, digest.as_deref())
            .map_err(invalid)?;
        Ok(request)
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Adapter {
            client: service::Connector.connect(options)?,
            bucket: Arc::clone(&self.0),
        }))
    }
}

#[async_trait::async_trait]
impl HttpService for Adapter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut form = self.bucket.learned().clone();
        let mut refusal = match self.send(&request, &form).await? {
            Ok(response) => return Ok(response),
            Err(refusal) => refusal,
        };

        if let Some(region) = self.other_region(&request, &refusal, &form).await {
            form.region = region;
            self.bucket.learned().region.clone_from(&form.region);
            refusal = match self.send(&request, &form).await? {
                Ok(response) => return Ok(response),
                Err(refusal) => refusal,
            };
        }

        if form.has_checksums
            && has_code(&refusal, &CHECKSUM_REFUSALS)
            && !checksum_headers(&request).is_empty()
        {
            form.has_checksums = false;
            // These codes have other causes too, so only a success proves this one.
            if let Ok(response) = self.send(&request, &form).await? {
                if response.status().is_success() {
                    self.bucket.learned().has_checksums = false;
                    tracing::info!(
                        "the bucket {} takes no checksums",
                        self.bucket.configured.name
                    );
                }
                return Ok(response);
            }
        }
        Ok(refusal.map(Into::into))
    }
}

/// A response that another form of the request may avoid, with its whole body.
type Refusal = http::Response<Bytes>;

impl Adapter {
    async fn send(
        &self,
        request: &HttpRequest,
        form: &Form,
    ) -> Result<Result<HttpResponse, Refusal>, HttpError> {
        let request = self.bucket.amend(request.clone(), form).await?;
        let response = self.client.execute(request).await?;
        if !matches!(response.status().as_u16(), 301 | 302 | 307 | 400 | 501) {
            return Ok(Ok(response));
        }

        let (head, body) = response.into_parts();
        Ok(Err(Refusal::from_parts(head, body.bytes().await?)))
    }

    /// Returns the bucket's region, if the refusal is that of a request for another.
    async fn other_region(
        &self,
        request: &HttpRequest,
        refusal: &Refusal,
        form: &Form,
    ) -> Option<String> {
        let mut region = named_region(refusal);
        // The response to a HEAD has no body that could give the cause.
        let may_be_elsewhere = refusal.status() == StatusCode::MOVED_PERMANENTLY
            || request.method() == Method::HEAD
            || has_code(refusal, &REGION_REFUSALS);
        if region.is_none() && may_be_elsewhere {
            region = self.ask_for_region(request.uri(), form).await;
        }
        region.filter(|region| is_plain_name(region) && *region != form.region)
    }

    /// Sends S3's HeadBucket, whose response names the region even if it denies access.
    async fn ask_for_region(&self, of_object: &Uri, form: &Form) -> Option<String> {
        let mut url = of_object.clone().into_parts();
        url.path_and_query = self.bucket.configured.path().parse().ok();
        let request = http::Request::head(url).body(Bytes::new().into()).ok()?;
        let request = self.bucket.amend(request, form).await.ok()?;
        let response = self.client.execute(request).await.ok()?;
        named_region(&response.map(|_| Bytes::new()))
    }
}

fn named_region(refusal: &Refusal) -> Option<String> {
    let region = match refusal.headers().get(BUCKET_REGION) {
        Some(header) => header.to_str().ok(),
        None => element(str::from_utf8(refusal.body()).ok()?, "Region"),
    };
    region.map(str::to_owned)
}

fn has_code(refusal: &Refusal, codes: &[&str]) -> bool {
    let body = String::from_utf8_lossy(refusal.body());
    element(&body, "Code").is_some_and(|code| codes.contains(&code))
}

fn checksum_headers(request: &HttpRequest) -> Vec<HeaderName> {
    let names = request.headers().keys();
    names
        .filter(|name| name.as_str().starts_with("x-amz-checksum-"))
        .cloned()
        .collect()
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(Kind::InvalidRequest, error)
}

#[cfg(test)]
mod tests {
    use object_store::StaticCredentialProvider;
    use object_store::aws::AwsCredential;

    use super::*;

    #[test]
    fn only_the_host_of_amazon_moves_to_the_region() {
        let address = Address {
            name: "box".into(),
            region: "us-east-1".into(),
            endpoint: None,
            is_path_style: false,
        };
        let credentials = StaticCredentialProvider::new(AwsCredential {
            key_id: "id".into(),
            secret_key: "secret".into(),
            token: None,
        });
        let bucket = Adaptation::new(address, Arc::new(credentials));

        for (url, moved) in [
            (
                "https://box.s3.us-east-1.amazonaws.com/a.us-east-1.amazonaws.com",
                "https://box.s3.ap-northeast-2.amazonaws.com/a.us-east-1.amazonaws.com",
            ),
            (
                "https://s3.dualstack.us-east-1.amazonaws.com",
                "https://s3.dualstack.ap-northeast-2.amazonaws.com",
            ),
            ("http://us-east-1.store/box", "http://us-east-1.store/box"),
        ] {
            assert_eq!(bucket.in_region(url, "ap-northeast-2"), moved);
        }
    }
}
