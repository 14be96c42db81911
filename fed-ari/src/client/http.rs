//! One REST call: address, credentials, deadline, and the answer sorted into result or error.

use std::time::{Duration, Instant};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;
use tokio::{fs::File, io::AsyncWriteExt, time::timeout};

use super::{AriClient, AriError, accounts::Stranger};

/// Everything but RFC 3986's unreserved characters is encoded: ids hold `;` and `@`.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Bytes of an error body that are kept for the message.
const BODY_SHOWN: usize = 300;

/// An answer that takes longer is worth a word.
const SLOW: Duration = Duration::from_secs(1);

const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(300);

/// One path segment or query value, encoded.
pub(crate) fn encode(text: &str) -> String {
    utf8_percent_encode(text, SEGMENT).to_string()
}

/// A call being prepared: method, path below `/ari/`, query, body, and its name in error texts.
pub(crate) struct Call<'a> {
    method: Method,
    path: String,
    object: String,
    query: Vec<(&'a str, &'a str)>,
    body: Option<serde_json::Value>,
    queue: Queue,
    timeout: Option<Duration>,
}

/// Whom a call waits for when there are many.
#[derive(Clone, Copy, Debug)]
enum Queue {
    /// Those about objects.
    Objects,
    /// Those about calls: somebody hears silence meanwhile.
    Calls,
    /// Nobody.
    None,
}

impl<'a> Call<'a> {
    /// `path` is below `/ari/` with its segments encoded; `object` names it for people.
    pub(crate) fn new(method: Method, path: String, object: impl Into<String>) -> Self {
        Self {
            method,
            path,
            object: object.into(),
            query: Vec::new(),
            body: None,
            queue: Queue::Objects,
            timeout: None,
        }
    }

    pub(crate) fn query(mut self, name: &'a str, value: &'a str) -> Self {
        self.query.push((name, value));
        self
    }

    /// Made beside all others, however many there are: for signs of life, whose delay would be taken for Asterisk's.
    pub(crate) fn beside_others(mut self) -> Self {
        self.queue = Queue::None;
        self
    }

    /// Concerns a call that is being made: waits for others of these only.
    pub(crate) fn for_a_call(mut self) -> Self {
        self.queue = Queue::Calls;
        self
    }

    /// Replaces the configured request timeout.
    pub(crate) fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    pub(crate) fn body(mut self, body: serde_json::Value) -> Self {
        self.body = Some(body);
        self
    }
}

impl AriClient {
    /// Makes the call and decodes its answer.
    pub(crate) async fn fetch<T: DeserializeOwned>(&self, call: Call<'_>) -> Result<T, AriError> {
        let object = call.object.clone();
        let body = self.send(call).await?;
        serde_json::from_str(&String::from_utf8_lossy(&body)).map_err(|e| AriError::Malformed {
            object,
            why: e.to_string(),
        })
    }

    /// Makes the call and drops its answer.
    pub(crate) async fn perform(&self, call: Call<'_>) -> Result<(), AriError> {
        self.send(call).await.map(drop)
    }

    /// The request, with this password.
    fn request(&self, call: &Call<'_>, password: &str) -> RequestBuilder {
        let config = &self.inner.config;
        let url = format!("{}/ari/{}", config.root(), call.path);
        let request = self.inner.http.request(call.method.clone(), &url);
        let mut request = request.basic_auth(&config.username, Some(password));
        if !call.query.is_empty() {
            request = request.query(&call.query);
        }
        if let Some(timeout) = call.timeout {
            request = request.timeout(timeout);
        }
        if let Some(body) = &call.body {
            request = request.json(body);
        }
        request
    }

    pub(super) async fn send(&self, call: Call<'_>) -> Result<bytes::Bytes, AriError> {
        let password = self.password();
        let request = self.request(&call, &password);
        let object = call.object.clone();
        let after = call.timeout.unwrap_or(self.inner.config.timeouts.request);
        let begun = Instant::now();
        let places = match call.queue {
            Queue::Objects => Some(&self.inner.places),
            Queue::Calls => Some(&self.inner.call_places),
            Queue::None => None,
        };
        let place = match places {
            Some(places) => match timeout(after, places.acquire()).await {
                Ok(place) => place.ok(),
                Err(_) => return Err(AriError::Timeout { object, after }),
            },
            None => None,
        };
        let waited = begun.elapsed();
        let broken = |error| self.broken(&error, &object, after);
        let mut response = request.send().await.map_err(broken)?;
        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(password) = self.password_instead_of(&password)
        {
            response = self.request(&call, &password).send().await.map_err(broken)?;
        }
        let status = response.status();
        let body = response.bytes().await.map_err(broken)?;
        drop(place);
        let took = begun.elapsed().saturating_sub(waited);
        if took > SLOW {
            tracing::warn!(%object, ?took, ?waited, "Asterisk is slow to answer");
        }
        if status.is_success() {
            return Ok(body);
        }
        Err(self.refusal(status, &body, object))
    }

    /// Writes the body of the response to a file, however long it is.
    pub(super) async fn download(
        &self,
        call: Call<'_>,
        file: &mut File,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let broken = |error| self.broken(&error, &call.object, DOWNLOAD_TIMEOUT);
        let request = self.request(&call, &self.password()).timeout(DOWNLOAD_TIMEOUT);
        let mut response = request.send().await.map_err(broken)?;
        if !response.status().is_success() {
            return Err(self
                .refusal(
                    response.status(),
                    &response.bytes().await.map_err(broken)?,
                    call.object.clone(),
                )
                .into());
        }
        while let Some(chunk) = response.chunk().await.map_err(broken)? {
            file.write_all(&chunk).await?;
        }
        Ok(file.flush().await?)
    }

    fn broken(&self, error: &reqwest::Error, object: &str, after: Duration) -> AriError {
        if error.is_timeout() && !error.is_connect() {
            return AriError::Timeout {
                object: object.to_owned(),
                after,
            };
        }
        self.unreachable(error, object)
    }

    /// No connection, or none that may be used.
    pub(super) fn unreachable(&self, error: &(dyn std::error::Error + 'static), object: &str) -> AriError {
        let (url, object) = (self.inner.config.root().to_owned(), object.to_owned());
        let causes = std::iter::successors(Some(error), |error| error.source());
        match causes.clone().find_map(|cause| cause.downcast_ref::<Stranger>()) {
            Some(who) => AriError::Stranger {
                url,
                object,
                who: who.to_string(),
            },
            // reqwest's own text hides the cause.
            None => AriError::Unreachable {
                url,
                object,
                why: causes.last().map_or_else(String::new, ToString::to_string),
            },
        }
    }

    fn refusal(&self, status: StatusCode, body: &[u8], object: String) -> AriError {
        let config = &self.inner.config;
        // ARI says in JSON what there is not. Another page is Asterisk's web server without ARI, or none of Asterisk's at all.
        if status == StatusCode::NOT_FOUND && serde_json::from_slice::<serde::de::IgnoredAny>(body).is_err() {
            return AriError::NoAri {
                url: config.root().to_owned(),
                object,
            };
        }
        let body = words(body);
        match status.as_u16() {
            // The second is said to a user of ari.conf with `read_only`, and about no object.
            status if status == 401 || (status == 403 && body.contains("Write access denied")) => {
                AriError::Unauthorized {
                    url: config.root().to_owned(),
                    username: config.username.clone(),
                    object,
                    status,
                }
            }
            404 => AriError::NotFound { object, body },
            status => AriError::Refused {
                object,
                status,
                body,
                remedy: AriError::remedy(status),
            },
        }
    }
}

/// Asterisk's message out of an error body, or the body itself, shortened.
fn words(body: &[u8]) -> String {
    let message = serde_json::from_slice::<serde_json::Value>(body).ok().and_then(|v| {
        v.get("message")
            .or(v.get("error"))
            .and_then(|m| m.as_str().map(str::to_owned))
    });
    message.unwrap_or_else(|| {
        String::from_utf8_lossy(&body[..body.len().min(BODY_SHOWN)])
            .trim()
            .to_owned()
    })
}
