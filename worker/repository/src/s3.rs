//! [`S3`]: a repository in a bucket of an S3 server. Each request has a limit of time and is repeated after a failure that
//! may pass.

#[cfg(test)]
mod tests;

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use md5::{Digest, Md5};
use reqwest::header::{CONTENT_LENGTH, RANGE};
use reqwest::{Client, Method, StatusCode, Url};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use swarm_sys::error::chain;
use swarm_sys::lock;
use tokio::runtime::{Builder, Runtime};

use crate::store::{Login, Part, Store, value};

const ATTEMPTS: u32 = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const CONNECT: Duration = Duration::from_secs(10);
/// Limit of a request without data. With data it has as long as the slowest useful connection needs.
const PATIENCE: Duration = Duration::from_secs(60);
const SLOWEST_BYTES_PER_SECOND: u64 = 50_000;
/// Time for which a signed request is valid, by the clocks of both hosts.
const SIGNED_FOR: Duration = Duration::from_secs(3600);
/// Ends of the names of servers that have their region before it.
const PROVIDERS: [&str; 6] =
    [".amazonaws.com", ".amazonaws.com.cn", ".wasabisys.com", ".backblazeb2.com", ".scw.cloud", ALIBABA];
/// End of the names of Alibaba's servers, which take the bucket only as a part of their name.
const ALIBABA: &str = ".aliyuncs.com";
/// Codes of errors that may pass although their status is 4xx.
const PASSING: [&str; 4] = ["RequestTimeout", "IncompleteBody", "BadDigest", "OperationAborted"];
const CONTENT_MD5: &str = "content-md5";

pub(crate) struct S3 {
    endpoint: Url,
    /// Replaced when the server names another region.
    bucket: Mutex<Bucket>,
    login: Credentials,
    /// Ends with a slash unless it is empty.
    prefix: String,
    place: String,
    client: Client,
    runtime: Runtime,
    /// Wait after the first failure of a request; it doubles with each one.
    pause: Duration,
}

struct Answer {
    status: StatusCode,
    length: Option<u64>,
    /// Region of the bucket, if an error names it.
    region: Option<String>,
    body: Bytes,
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why.into())
}

/// Finds the region in the name of a provider's server, such as `s3.dualstack.eu-west-1.amazonaws.com`.
fn region_of(host: &str) -> Option<&str> {
    let host = host.split(':').next()?;
    let name = PROVIDERS.iter().find_map(|provider| host.strip_suffix(*provider))?;
    let last = name.rsplit('.').next()?;
    Some(last.strip_prefix("s3-").unwrap_or(last)).filter(|region| region.contains('-'))
}

/// Returns where a server expects the name of a bucket.
fn style_of(endpoint: &Url) -> UrlStyle {
    let is_in_host = endpoint.domain().is_some_and(|host| host.ends_with(ALIBABA));
    if is_in_host { UrlStyle::VirtualHost } else { UrlStyle::Path }
}

/// Returns the end of the error for a server that cannot be reached, if its name may be that of a bucket, as `aws s3` has it.
fn hint_for(endpoint: &Url) -> &'static str {
    let is_word = endpoint.port().is_none() && endpoint.domain().is_some_and(|host| !host.contains('.'));
    if is_word { ": the server comes before the bucket, as in s3://HOST/BUCKET/PREFIX" } else { "" }
}

impl S3 {
    /// `rest`: host, bucket and prefix.
    pub(crate) fn new(scheme: &str, rest: &str, login: &Login) -> io::Result<S3> {
        let name = if scheme == "http" { "s3+http" } else { "s3" };
        let mut parts = rest.trim_end_matches('/').splitn(3, '/');
        let (host, bucket) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        if host.is_empty() || bucket.is_empty() || host.contains('@') {
            return Err(invalid(format!("an S3 target must have the form {name}://HOST/BUCKET/PREFIX")));
        }
        let prefix = parts.next().unwrap_or_default().trim_matches('/');
        let place = format!("{name}://{host}/{bucket}/{prefix}");
        let place = place.trim_end_matches('/').to_owned();
        let (Some(key), Some(secret)) =
            (value(login, "AWS_ACCESS_KEY_ID"), value(login, "AWS_SECRET_ACCESS_KEY"))
        else {
            return Err(invalid(format!("{place} needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")));
        };
        let credentials = match value(login, "AWS_SESSION_TOKEN") {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        };
        let region = value(login, "AWS_DEFAULT_REGION").or_else(|| value(login, "AWS_REGION"));
        let region = region.or_else(|| region_of(host)).unwrap_or("us-east-1").to_owned();
        let endpoint =
            Url::parse(&format!("{scheme}://{host}")).map_err(|e| invalid(format!("{place}: {e}")))?;
        let made = Bucket::new(endpoint.clone(), style_of(&endpoint), bucket.to_owned(), region);
        swarm_sys::tls::install_provider();
        let client = Client::builder().connect_timeout(CONNECT).build().map_err(io::Error::other)?;
        Ok(S3 {
            endpoint,
            bucket: Mutex::new(made.map_err(|e| invalid(format!("{place}: {e}")))?),
            login: credentials,
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            place,
            client,
            runtime: Builder::new_multi_thread().worker_threads(2).enable_all().build()?,
            pause: FIRST_PAUSE,
        })
    }

    fn key(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }

    async fn request(
        &self,
        method: Method,
        url: Url,
        part: Option<Part>,
        body: Bytes,
    ) -> reqwest::Result<Answer> {
        let bytes = body.len() as u64 + part.map_or(0, |part| part.length.into());
        let limit = PATIENCE + Duration::from_secs(bytes / SLOWEST_BYTES_PER_SECOND);
        // The size of a whole file is not known before: a pack has up to 128 MB.
        let limit = if method == Method::GET && part.is_none() { limit * 10 } else { limit };
        let mut request = self.client.request(method.clone(), url).timeout(limit);
        if let Some(Part { offset, length }) = part {
            let last = u64::from(offset) + u64::from(length) - 1;
            request = request.header(RANGE, format!("bytes={offset}-{last}"));
        }
        if method == Method::PUT {
            // Buckets with Object Lock require it.
            request = request.header(CONTENT_MD5, BASE64.encode(Md5::digest(&body))).body(body);
        }
        let response = request.send().await?;
        let status = response.status();
        let length = response.headers().get(CONTENT_LENGTH).and_then(|text| text.to_str().ok()?.parse().ok());
        let header = response.headers().get("x-amz-bucket-region").cloned();
        let body = response.bytes().await?;
        let region = match header.as_ref().and_then(|region| region.to_str().ok()) {
            _ if status.is_success() => None,
            Some(region) => Some(region.to_owned()),
            None => element(&String::from_utf8_lossy(&body), "Region").map(str::to_owned),
        };
        Ok(Answer { status, length, region: region.filter(|region| !region.is_empty()), body })
    }

    /// Sends a request. The region is part of the signature: if the server refuses it and names another one, this and all later
    /// requests are signed for that.
    async fn signed(
        &self,
        method: &Method,
        url: &impl Fn(&Bucket) -> Url,
        part: Option<Part>,
        body: &Bytes,
    ) -> reqwest::Result<Answer> {
        let bucket = lock(&self.bucket).clone();
        let answer = self.request(method.clone(), url(&bucket), part, body.clone()).await?;
        let region = match (answer.status, &answer.region) {
            (StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN, Some(region)) => Some(region.clone()),
            // Answers to HEAD have no text that could name it.
            (StatusCode::BAD_REQUEST, None) if method == Method::HEAD => {
                let mut list = bucket.list_objects_v2(Some(&self.login));
                list.with_prefix(self.key("config"));
                self.request(Method::GET, list.sign(SIGNED_FOR), None, Bytes::new()).await?.region
            }
            _ => None,
        };
        let moved = |region| {
            Bucket::new(self.endpoint.clone(), style_of(&self.endpoint), bucket.name().to_owned(), region)
                .ok()
        };
        let Some(moved) = region.filter(|region| region != bucket.region()).and_then(moved) else {
            return Ok(answer);
        };
        *lock(&self.bucket) = moved.clone();
        self.request(method.clone(), url(&moved), part, body.clone()).await
    }

    /// Sends a request until it succeeds, is refused, or has failed often enough. Returns none if there is no such object.
    fn send(
        &self,
        method: &Method,
        url: impl Fn(&Bucket) -> Url,
        part: Option<Part>,
        body: &Bytes,
    ) -> io::Result<Option<Answer>> {
        let mut pause = self.pause;
        for attempt in 1.. {
            let sent = self.runtime.block_on(self.signed(method, &url, part, body));
            let error = match sent {
                Ok(answer) if answer.status.is_success() => return Ok(Some(answer)),
                Ok(answer) if is_missing(&answer) => return Ok(None),
                Ok(answer) => {
                    let error = refusal(&answer);
                    let may_pass = answer.status.is_server_error()
                        || matches!(
                            answer.status,
                            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS
                        )
                        || element(&String::from_utf8_lossy(&answer.body), "Code")
                            .is_some_and(|code| PASSING.contains(&code));
                    if !may_pass || error.kind() == io::ErrorKind::StorageFull {
                        return Err(error);
                    }
                    error
                }
                // The URL has the signature.
                Err(e) => {
                    let kind = if e.is_timeout() {
                        io::ErrorKind::TimedOut
                    } else {
                        io::ErrorKind::ConnectionAborted
                    };
                    let hint = if e.is_connect() { hint_for(&self.endpoint) } else { "" };
                    io::Error::new(kind, format!("{}{hint}", chain(&e.without_url())))
                }
            };
            if attempt == ATTEMPTS {
                return Err(error);
            }
            std::thread::sleep(pause);
            pause *= 2;
        }
        unreachable!("the loop ends at the last attempt")
    }
}

/// Returns the text of an element of a short answer.
fn element<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    Some(rest.split_once("</")?.0)
}

fn is_missing(answer: &Answer) -> bool {
    let text = String::from_utf8_lossy(&answer.body);
    answer.status == StatusCode::NOT_FOUND && element(&text, "Code") != Some("NoSuchBucket")
}

fn refusal(answer: &Answer) -> io::Error {
    let text = String::from_utf8_lossy(&answer.body);
    let (code, message) = (element(&text, "Code").unwrap_or_default(), element(&text, "Message"));
    let words = message.map(|message| format!(": {message}")).unwrap_or_default();
    let kind = match (answer.status, code) {
        (StatusCode::INSUFFICIENT_STORAGE, _) | (_, "XMinioStorageFull" | "QuotaExceeded") => {
            io::ErrorKind::StorageFull
        }
        (StatusCode::NOT_FOUND, _) => {
            return io::Error::new(io::ErrorKind::NotFound, "the bucket does not exist: create it first");
        }
        (StatusCode::MOVED_PERMANENTLY, _) => {
            let region = answer.region.as_deref().unwrap_or("REGION");
            return invalid(format!(
                "the bucket is in another region: specify its endpoint, such as s3.{region}.amazonaws.com"
            ));
        }
        (StatusCode::BAD_REQUEST, "") => {
            return io::Error::other(
                "the server returned 400: if it needs a region, set it with --login \
                 AWS_DEFAULT_REGION=REGION",
            );
        }
        // Answers to HEAD have no text.
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, "") => {
            let status = answer.status.as_u16();
            let why = format!(
                "the server returned {status}: the credentials are wrong, or have no access to this bucket"
            );
            return io::Error::new(io::ErrorKind::PermissionDenied, why);
        }
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => io::ErrorKind::PermissionDenied,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, format!("the server returned {} {code}{words}", answer.status.as_u16()))
}

impl Store for S3 {
    fn place(&self) -> String {
        self.place.clone()
    }

    fn create(&self) -> io::Result<()> {
        Ok(()) // a bucket has no folders
    }

    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let (prefix, mut token, mut files) = (self.key(&format!("{folder}/")), None::<String>, Vec::new());
        loop {
            let url = |bucket: &Bucket| {
                let mut list = bucket.list_objects_v2(Some(&self.login));
                list.with_prefix(prefix.clone());
                if let Some(token) = &token {
                    list.with_continuation_token(token.clone());
                }
                list.sign(SIGNED_FOR)
            };
            // A bucket has a list even if it is empty. So this is the answer of a proxy, for example, and data that no listed
            // snapshot has would be removed.
            let missing = || io::Error::other("the server returned 404 when listing objects");
            let answer = self.send(&Method::GET, url, None, &Bytes::new())?.ok_or_else(missing)?;
            let text = String::from_utf8_lossy(&answer.body);
            let page = ListObjectsV2::parse_response(&text)
                .map_err(|e| io::Error::other(format!("the list of objects cannot be read: {e}")))?;
            files.extend(page.contents.into_iter().map(|object| {
                let name = object.key.rsplit('/').next().unwrap_or_default().to_owned();
                (name, object.size.unwrap_or(0))
            }));
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(files);
            }
        }
    }

    fn size(&self, path: &str) -> io::Result<Option<u64>> {
        let key = self.key(path);
        let url = |bucket: &Bucket| bucket.head_object(Some(&self.login), &key).sign(SIGNED_FOR);
        let answer = self.send(&Method::HEAD, url, None, &Bytes::new())?;
        Ok(answer.and_then(|answer| answer.length))
    }

    fn read(&self, path: &str, part: Option<Part>) -> io::Result<Bytes> {
        let key = self.key(path);
        let url = |bucket: &Bucket| bucket.get_object(Some(&self.login), &key).sign(SIGNED_FOR);
        let answer = self.send(&Method::GET, url, part, &Bytes::new())?;
        let body = answer.ok_or(io::ErrorKind::NotFound)?.body;
        match part {
            Some(part) if body.len() != part.length as usize => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(body),
        }
    }

    fn write(&self, path: &str, data: Bytes) -> io::Result<()> {
        let key = self.key(path);
        let url = |bucket: &Bucket| bucket.put_object(Some(&self.login), &key).sign(SIGNED_FOR);
        let sent = self.send(&Method::PUT, url, None, &data)?;
        sent.map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let key = self.key(path);
        let url = |bucket: &Bucket| bucket.delete_object(Some(&self.login), &key).sign(SIGNED_FOR);
        self.send(&Method::DELETE, url, None, &Bytes::new()).map(drop)
    }
}
