//! Requests to a small S3 server on loopback.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use swarm_sys::lock;

use super::*;

/// Number of objects on a page of a list.
const PAGE: usize = 2;

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Vec<u8>>,
    /// Answers to the next requests, instead of the right ones.
    failures: VecDeque<(u16, &'static str)>,
    requests: usize,
    /// Region for which requests must be signed; empty: any.
    region: &'static str,
}

/// Starts a server that runs until the test ends, and returns its address.
fn serve(bucket: &Arc<Mutex<Bucket>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let bucket = Arc::clone(bucket);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            answer(&stream, &bucket);
        }
    });
    addr
}

fn answer(stream: &TcpStream, bucket: &Mutex<Bucket>) {
    let mut from = BufReader::new(stream);
    let mut lines = Vec::new();
    loop {
        let mut line = String::new();
        if from.read_line(&mut line).unwrap_or(0) <= 2 {
            break;
        }
        lines.push(line.trim().to_owned());
    }
    let Some(first) = lines.first() else { return };
    let header = |name: &str| {
        let found = lines
            .iter()
            .filter_map(|line| line.split_once(": "))
            .find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.to_owned())
    };
    let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().unwrap())];
    from.read_exact(&mut body).unwrap();
    let words: Vec<&str> = first.split(' ').collect();
    let url = Url::parse(&format!("http://host{}", words[1])).unwrap();
    let query: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
    let mut bucket = lock(bucket);
    bucket.requests += 1;
    let (status, length, text) = if let Some((status, code)) = bucket.failures.pop_front() {
        (
            status,
            None,
            format!("<Error><Code>{code}</Code><Message>words of the server</Message></Error>").into_bytes(),
        )
    } else if !query.contains_key("X-Amz-Signature") || !url.path().starts_with("/bucket") {
        (403, None, Vec::new())
    } else if !query["X-Amz-Credential"].contains(bucket.region) {
        let text = format!(
            "<Error><Code>AuthorizationQueryParametersError</Code><Region>{}</Region></Error>",
            bucket.region
        );
        (400, None, if words[0] == "HEAD" { Vec::new() } else { text.into_bytes() })
    } else if words[0] == "PUT" && header("content-md5") != Some(BASE64.encode(Md5::digest(&body))) {
        // A bucket with Object Lock.
        (400, None, b"<Error><Code>InvalidRequest</Code></Error>".to_vec())
    } else {
        let key = url.path().trim_start_matches("/bucket").trim_start_matches('/').to_owned();
        bucket.right_answer(words[0], &key, &query, header("range").as_deref(), body)
    };
    let length = length.unwrap_or(text.len());
    let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n");
    let mut to = stream;
    // The client may have gone.
    let _sent = to.write_all(&[head.as_bytes(), &text].concat());
}

impl Bucket {
    fn right_answer(
        &mut self,
        method: &str,
        key: &str,
        query: &BTreeMap<String, String>,
        range: Option<&str>,
        body: Vec<u8>,
    ) -> (u16, Option<usize>, Vec<u8>) {
        match (method, self.objects.get(key)) {
            ("GET", _) if key.is_empty() => (200, None, self.page(query).into_bytes()),
            ("PUT", _) => {
                self.objects.insert(key.to_owned(), body);
                (200, None, Vec::new())
            }
            ("DELETE", _) => {
                self.objects.remove(key);
                (204, None, Vec::new())
            }
            (_, None) => (404, None, Vec::new()),
            ("HEAD", Some(object)) => (200, Some(object.len()), Vec::new()),
            (_, Some(object)) => {
                match range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) {
                    Some((first, last)) => {
                        let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
                        (206, None, object[first..object.len().min(last + 1)].to_vec())
                    }
                    None => (200, None, object.clone()),
                }
            }
        }
    }

    fn page(&self, query: &BTreeMap<String, String>) -> String {
        let after = query.get("continuation-token").cloned().unwrap_or_default();
        let keys = self.objects.iter().filter(|(key, _)| key.starts_with(&query["prefix"]) && **key > after);
        let all: Vec<_> = keys.collect();
        let contents = all.iter().take(PAGE).map(|(key, object)| {
            format!("<Contents><Key>{key}</Key><Size>{}</Size></Contents>", object.len())
        });
        let contents: String = contents.collect();
        let more = match all.get(PAGE - 1) {
            Some((last, _)) if all.len() > PAGE => {
                format!(
                    "<IsTruncated>true</IsTruncated><NextContinuationToken>{last}</NextContinuationToken>"
                )
            }
            _ => "<IsTruncated>false</IsTruncated>".to_owned(),
        };
        let name = "http://s3.amazonaws.com/doc/2006-03-01/";
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?><ListBucketResult xmlns=\"{name}\">{contents}{more}</ListBucketResult>"
        )
    }
}

fn connect(addr: &str) -> S3 {
    let login = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    let login = login.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let store = S3::new("http", &format!("{addr}/bucket/a/b"), &login).unwrap();
    S3 { pause: Duration::from_millis(1), ..store }
}

#[test]
fn objects_are_written_and_found() {
    let bucket = Arc::default();
    let store = connect(&serve(&bucket));
    assert_eq!(store.list("data").unwrap(), []);
    assert_eq!(store.size("config").unwrap(), None);
    assert_eq!(store.read("config", None).unwrap_err().kind(), io::ErrorKind::NotFound);
    for name in ["ab/abc", "ab/abd", "cd/cde", "ef/eff", "ef/efg"] {
        store.write(&format!("data/{name}"), Bytes::from_static(b"0123456789")).unwrap();
    }
    store.write("config", Bytes::from_static(b"x")).unwrap();
    assert!(lock(&bucket).objects.contains_key("a/b/data/ab/abc"));
    let names: Vec<String> = store.list("data").unwrap().into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["abc", "abd", "cde", "eff", "efg"], "from three pages");
    lock(&bucket).failures.push_back((404, ""));
    store.list("data").expect_err("a proxy without a server is no empty bucket");
    assert_eq!(store.size("config").unwrap(), Some(1));
    assert_eq!(store.read("data/ab/abc", Some(Part { offset: 3, length: 4 })).unwrap(), "3456");
    let beyond = store.read("data/ab/abc", Some(Part { offset: 8, length: 4 })).unwrap_err();
    assert_eq!(beyond.kind(), io::ErrorKind::UnexpectedEof);
    store.remove("config").unwrap();
    store.remove("config").unwrap();
    assert_eq!(store.size("config").unwrap(), None);
}

#[test]
fn only_failures_that_may_pass_are_tried_again() {
    let bucket = Arc::default();
    let addr = serve(&bucket);
    let store = connect(&addr);
    let attempt = |failures: &[(u16, &'static str)]| {
        *lock(&bucket) = Bucket { failures: failures.iter().copied().collect(), ..Bucket::default() };
        let written = store.write("config", Bytes::from_static(b"x"));
        (written.map_err(|e| (e.kind(), e.to_string())), lock(&bucket).requests)
    };
    assert_eq!(attempt(&[(503, "SlowDown"), (500, "InternalError")]), (Ok(()), 3));
    assert_eq!(attempt(&[(400, "RequestTimeout")]), (Ok(()), 2));
    assert_eq!(attempt(&[(400, "BadDigest"), (409, "OperationAborted")]), (Ok(()), 3));
    assert!(attempt(&[(301, "PermanentRedirect")]).0.unwrap_err().1.contains("in another region"));
    let (down, requests) = attempt(&[(503, "SlowDown"); 9]);
    assert!(down.unwrap_err().1.contains("503 SlowDown: words of the server"));
    assert_eq!(requests, 5);
    let (refused, requests) = attempt(&[(403, "SignatureDoesNotMatch")]);
    let (kind, text) = refused.unwrap_err();
    assert_eq!((kind, requests), (io::ErrorKind::PermissionDenied, 1));
    assert!(text.contains("SignatureDoesNotMatch") && !text.contains("X-Amz"), "{text}");
    let (_, text) = attempt(&[(403, "")]).0.unwrap_err();
    assert_eq!(text, "the server returned 403: the credentials are wrong, or have no access to this bucket");
    assert_eq!(attempt(&[(507, "XMinioStorageFull")]).0.unwrap_err().0, io::ErrorKind::StorageFull);
    assert!(attempt(&[(404, "NoSuchBucket")]).0.unwrap_err().1.contains("create it first"));
    // Nothing listens there.
    let unused = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let gone = connect(&unused).write("config", Bytes::new()).unwrap_err().to_string();
    assert!(gone.contains("refused") && !gone.contains("X-Amz"), "{gone}");
}

#[test]
fn the_server_names_its_region_once() {
    let bucket = Arc::new(Mutex::new(Bucket { region: "eu-central-1", ..Bucket::default() }));
    let addr = serve(&bucket);
    let store = connect(&addr);
    store.write("config", Bytes::from_static(b"x")).unwrap();
    assert_eq!(store.read("config", None).unwrap(), "x");
    assert_eq!(lock(&bucket).requests, 3);
    assert_eq!(connect(&addr).size("config").unwrap(), Some(1), "also if the first answer has no text");
}

#[test]
fn regions_in_the_names_of_servers() {
    for (host, region) in [
        ("s3.eu-west-1.amazonaws.com", Some("eu-west-1")),
        ("s3-eu-west-1.amazonaws.com:443", Some("eu-west-1")),
        ("s3.dualstack.eu-west-1.amazonaws.com", Some("eu-west-1")),
        ("s3.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
        ("s3.eu-central-2.wasabisys.com", Some("eu-central-2")),
        ("s3.us-west-004.backblazeb2.com", Some("us-west-004")),
        ("s3.fr-par.scw.cloud", Some("fr-par")),
        ("s3.amazonaws.com", None),
        ("s3.my-site.example.com", None),
    ] {
        assert_eq!(region_of(host), region, "{host}");
    }
}

#[test]
fn a_bucket_in_place_of_the_server_gets_a_hint() {
    let hint = |url: &str| hint_for(&Url::parse(url).unwrap());
    assert!(hint("https://my-bucket").ends_with("s3://HOST/BUCKET/PREFIX"));
    assert_eq!(["https://s3.example.com", "http://minio:9000"].map(hint), ["", ""]);
}

#[test]
fn the_bucket_is_in_the_host_name_for_servers_that_need_it() {
    // No request is sent.
    let url = |host: &str| lock(&connect(host).bucket).base_url().to_string();
    assert_eq!(url("oss-eu-west-1.aliyuncs.com"), "http://bucket.oss-eu-west-1.aliyuncs.com/");
    assert_eq!(url("s3.example.com"), "http://s3.example.com/bucket/");
}
