//! [`Options`]: the attributes of BuildKit's Dockerfile front end, as a request to our builder.

use std::collections::BTreeMap;

use swarm_proto::v1;
use swarm_types::image::name::ImageName;

/// Address that clients use for an archive from their standard input.
pub(super) const UPLOAD: &str = "http://buildkit-session/";
/// Reports on a Dockerfile, without the prefix `frontend.`.
const REPORTS: [&str; 3] = ["lint", "outline", "targets"];
/// Features of a front end that clients may require.
const FEATURES: [&str; 3] = [
    "moby.buildkit.frontend.contexts",
    "moby.buildkit.frontend.gitquerystring",
    "moby.buildkit.frontend.subrequests",
];
/// Attributes that change the result, and that steps do not have here.
const WITHOUT_EFFECT: [&str; 7] =
    ["cgroup-parent", "memswap", "cpushares", "cpuperiod", "cpuquota", "cpusetcpus", "cpusetmems"];

/// Folder of the client: its name, and the session that offers it unless it is the build's own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) folder: String,
    pub(super) session: Option<String>,
}

/// Source of the files of the build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Files {
    Folder(Place),
    /// An archive from the client's standard input, by id.
    Upload(String),
    /// Address of a Git repository, an archive or a Dockerfile.
    Remote(String),
}

/// A named context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Named {
    Folder(Place),
    Image(String),
    /// The result of another build, by the key of the input.
    Input(String),
    /// Address of a Git repository, an archive or a file.
    Remote(String),
}

/// Reason why a build is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Refused {
    /// Reports on a Dockerfile, such as `docker build --check`, by name.
    Report(String),
    Other(String),
}

/// Everything that a client has chosen for a build.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Options {
    /// Path of the Dockerfile in its folder, or in the uploaded archive.
    pub(super) file: String,
    /// Folder with the Dockerfile. None: it is in the uploaded archive.
    pub(super) dockerfile: Option<Place>,
    pub(super) files: Files,
    pub(super) named: BTreeMap<String, Named>,
    /// Request for the node, without files and logins.
    pub(super) header: v1::BuildHeader,
    /// Options that have no effect.
    pub(super) ignored: Vec<String>,
}

impl Options {
    /// Reads the attributes. Unknown ones are ignored, as by BuildKit.
    pub(super) fn read(attributes: &BTreeMap<String, String>) -> Result<Options, Refused> {
        let text = |key: &str| attributes.get(key).map_or("", String::as_str);
        let other = |text: String| Err(Refused::Other(text));
        let report = text("requestid");
        let report = match report.strip_prefix("frontend.") {
            Some(report) if REPORTS.contains(&report) => report,
            None if report.is_empty() => "",
            _ => return Err(Refused::Report(report.to_owned())),
        };
        let features = text("frontend.caps").split(',').filter(|feature| !feature.is_empty());
        let mut features = features.map(|feature| feature.split('+').next().unwrap_or_default());
        if let Some(feature) = features.find(|feature| !FEATURES.contains(feature)) {
            return other(format!("the builder lacks a feature that the client needs: {feature}"));
        }
        for key in ["source", "build-arg:BUILDKIT_SYNTAX"] {
            if !is_own_syntax(text(key)) {
                return other(foreign_syntax(text(key)));
            }
        }
        let place = |folder: &str| Place {
            folder: folder.to_owned(),
            session: attributes.get(&format!("local-sessionid:{folder}")).cloned(),
        };
        let files = match text("context") {
            "" => Files::Folder(place("context")),
            upload if upload.starts_with(UPLOAD) => Files::Upload(upload[UPLOAD.len()..].to_owned()),
            remote => Files::Remote(remote.to_owned()),
        };
        let is_apart = matches!(files, Files::Folder(_)) || !text("dockerfilekey").is_empty();
        let folder = if text("dockerfilekey").is_empty() { "dockerfile" } else { text("dockerfilekey") };
        let file = if text("filename").is_empty() { "Dockerfile" } else { text("filename") };
        let no_cache = attributes.contains_key("no-cache");
        let ignored = WITHOUT_EFFECT.iter().filter(|key| !text(key).is_empty()).map(|key| (*key).to_owned());
        let (cache_from, other_caches) = cache_from(text("cache-imports"))?;
        let mut args = with_prefix(attributes, "build-arg:");
        let inline_cache = args.remove("BUILDKIT_INLINE_CACHE").is_some_and(|value| value != "0");
        Ok(Options {
            file: file.to_owned(),
            dockerfile: is_apart.then(|| place(folder)),
            files,
            named: named(attributes, &place)?,
            ignored: ignored.chain(other_caches).collect(),
            header: v1::BuildHeader {
                args,
                labels: with_prefix(attributes, "label:"),
                target: text("target").to_owned(),
                platform: text("platform").to_owned(),
                no_cache,
                pull: text("image-resolve-mode") == "pull",
                network: text("force-network-mode").to_owned(),
                hosts: hosts(text("add-hosts"))?,
                answers: true,
                ulimits: ulimits(text("ulimit"))?,
                shm_bytes: bytes("shm-size", text("shm-size"))?,
                memory_bytes: bytes("memory", text("memory"))?,
                report: report.to_owned(),
                cache_from,
                inline_cache,
                ..v1::BuildHeader::default()
            },
        })
    }
}

fn with_prefix(attributes: &BTreeMap<String, String>, prefix: &str) -> BTreeMap<String, String> {
    let pairs = attributes.iter().filter_map(|(key, value)| Some((key.strip_prefix(prefix)?, value)));
    pairs.map(|(key, value)| (key.to_owned(), value.clone())).collect()
}

fn named(
    attributes: &BTreeMap<String, String>,
    place: &impl Fn(&str) -> Place,
) -> Result<BTreeMap<String, Named>, Refused> {
    let source = |(name, value): (String, String)| {
        let name = name.split("::").next().unwrap_or_default().to_owned();
        let source = match value.split_once(':') {
            Some(("local", folder)) => Named::Folder(place(folder)),
            Some(("input", key)) => Named::Input(key.to_owned()),
            Some(("docker-image", image)) => Named::Image(image.trim_start_matches('/').to_owned()),
            Some(("http" | "https" | "git", _)) => Named::Remote(value),
            _ if value.starts_with("github.com/") => Named::Remote(value),
            _ => {
                return Err(Refused::Other(format!(
                    "context {name}={value}: expected a directory, docker-image://IMAGE, the URL of a Git \
                     repository or archive, or the target of another build"
                )));
            }
        };
        Ok((name, source))
    };
    with_prefix(attributes, "context:").into_iter().map(source).collect()
}

/// Parses a number of bytes; 0 if there is none.
fn bytes(key: &str, text: &str) -> Result<u64, Refused> {
    match text {
        "" => Ok(0),
        text => text.parse().map_err(|_| Refused::Other(format!("--{key} {text}: expected a size in bytes"))),
    }
}

/// Parses `NAME=SOFT:HARD,…`.
fn ulimits(text: &str) -> Result<Vec<v1::Ulimit>, Refused> {
    let ulimit = |limit: &str| {
        let (name, values) = limit.split_once('=')?;
        let (soft, hard) = values.split_once(':').unwrap_or((values, values));
        // -1 stands for no limit.
        let value = |text: &str| if text == "-1" { Some(u64::MAX) } else { text.parse().ok() };
        Some(v1::Ulimit { name: name.to_owned(), soft: value(soft)?, hard: value(hard)? })
    };
    let limits = text.split(',').filter(|limit| !limit.is_empty());
    limits
        .map(|limit| {
            let why =
                || Refused::Other(format!("--ulimit {limit}: expected a value such as nofile=1024:2048"));
            ulimit(limit).ok_or_else(why)
        })
        .collect()
}

/// An entry of `--cache-from`.
#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Cache {
    r#type: String,
    #[serde(default)]
    attrs: BTreeMap<String, String>,
}

/// Parses the sources of cached steps: images, and descriptions of those that have no effect.
fn cache_from(json: &str) -> Result<(Vec<String>, Vec<String>), Refused> {
    if json.is_empty() {
        return Ok((Vec::new(), Vec::new()));
    }
    let caches: Vec<Cache> =
        serde_json::from_str(json).map_err(|e| Refused::Other(format!("read --cache-from: {e}")))?;
    let (mut images, mut others) = (Vec::new(), Vec::new());
    for cache in caches {
        match cache.attrs.get("ref") {
            Some(image) if cache.r#type == "registry" => images.push(image.clone()),
            _ => others.push(format!("cache-from type={}", cache.r#type)),
        }
    }
    Ok((images, others))
}

/// Parses `NAME=ADDRESS,…`.
fn hosts(text: &str) -> Result<BTreeMap<String, String>, Refused> {
    let host = |pair: &str| match pair.split_once('=') {
        Some((name, address)) if !name.contains(char::is_whitespace) => {
            let address = address.trim_start_matches('[').trim_end_matches(']');
            match address.parse::<std::net::IpAddr>() {
                Ok(address) => Ok((name.to_owned(), address.to_string())),
                Err(_) => {
                    Err(Refused::Other(format!("--add-host {pair}: {address} is not a valid IP address")))
                }
            }
        }
        _ => Err(Refused::Other(format!("--add-host {pair}: expected NAME:ADDRESS"))),
    };
    text.split(',').filter(|pair| !pair.is_empty()).map(host).collect()
}

/// True if an image name stands for Docker's own Dockerfile front end, whose syntax the builder has.
fn is_own_syntax(image: &str) -> bool {
    let name = ImageName::split(image).familiar_repository();
    matches!(name, "" | "docker/dockerfile" | "docker/dockerfile-upstream")
}

fn foreign_syntax(image: &str) -> String {
    format!("frontend {image} is not supported: the builder only supports docker/dockerfile syntax")
}

/// Checks the directive `# syntax=` at the start of a Dockerfile. Returns the line and the reason if it needs another
/// front end.
pub(super) fn check_syntax(dockerfile: &str) -> Result<(), (u32, String)> {
    for (number, line) in (1..).zip(dockerfile.lines()) {
        // A first line `#!` belongs to no directive.
        if number == 1 && line.starts_with("#!") {
            continue;
        }
        let Some((key, value)) = line.trim().strip_prefix('#').and_then(|comment| comment.split_once('='))
        else {
            return Ok(());
        };
        if key.trim().eq_ignore_ascii_case("syntax") {
            let image = value.split_whitespace().next().unwrap_or_default();
            return if is_own_syntax(image) { Ok(()) } else { Err((number, foreign_syntax(image))) };
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Options, Refused> {
        Options::read(&pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    /// Attributes of `docker build` with buildx 0.36.
    #[test]
    fn attributes_are_a_request_to_the_builder() {
        let options = read(&[
            ("filename", "web.Dockerfile"),
            ("target", "test"),
            ("build-arg:VERSION", "1.2"),
            ("label:team", "shop"),
            ("no-cache", ""),
            ("image-resolve-mode", "local"),
            ("force-network-mode", "none"),
            ("add-hosts", "db=10.0.0.1,v6=[fd00::1]"),
            ("context:base", "docker-image://alpine:3"),
            ("context:docs::linux/amd64", "local:docs0"),
            ("local-sessionid:docs0", "s2"),
            ("context:lib", "input:0-lib"),
            (
                "frontend.caps",
                "moby.buildkit.frontend.contexts+forward,moby.buildkit.frontend.gitquerystring",
            ),
            ("ulimit", "nofile=3:4,core=-1"),
            ("shm-size", "1048576"),
            ("memswap", "-1"),
            ("context:src", "https://example.com/a.git#main"),
            ("cache-imports", r#"[{"Type":"registry","Attrs":{"ref":"x:1"}},{"Type":"gha","Attrs":{}}]"#),
            ("build-arg:BUILDKIT_INLINE_CACHE", "1"),
            ("vcs:revision", "abc"),
        ])
        .unwrap();
        let place = |folder: &str, session: Option<&str>| Place {
            folder: folder.into(),
            session: session.map(str::to_owned),
        };
        assert_eq!(options.file, "web.Dockerfile");
        assert_eq!(options.dockerfile, Some(place("dockerfile", None)));
        assert_eq!(options.files, Files::Folder(place("context", None)));
        assert_eq!(options.named["base"], Named::Image("alpine:3".into()));
        assert_eq!(options.named["docs"], Named::Folder(place("docs0", Some("s2"))));
        assert_eq!(options.named["lib"], Named::Input("0-lib".into()));
        assert_eq!(options.named["src"], Named::Remote("https://example.com/a.git#main".into()));
        assert_eq!(options.ignored, ["memswap", "cache-from type=gha"]);
        let header = options.header;
        let limits: Vec<_> = header.ulimits.iter().map(|l| (l.name.as_str(), l.soft, l.hard)).collect();
        assert_eq!(limits, [("nofile", 3, 4), ("core", u64::MAX, u64::MAX)]);
        assert_eq!((header.shm_bytes, header.memory_bytes, header.inline_cache), (1 << 20, 0, true));
        assert_eq!((header.cache_from.as_slice(), header.args.len()), (&["x:1".to_owned()][..], 1));
        assert_eq!((header.args["VERSION"].as_str(), header.labels["team"].as_str()), ("1.2", "shop"));
        assert_eq!((header.target.as_str(), header.network.as_str()), ("test", "none"));
        assert_eq!((header.no_cache, header.pull), (true, false));
        assert_eq!((header.hosts["db"].as_str(), header.hosts["v6"].as_str()), ("10.0.0.1", "fd00::1"));
    }

    #[test]
    fn archives_have_their_own_dockerfile() {
        let options = read(&[("context", "http://buildkit-session/x1")]).unwrap();
        assert_eq!((options.files, options.dockerfile), (Files::Upload("x1".into()), None));
        let options =
            read(&[("context", "http://buildkit-session/x1"), ("dockerfilekey", "dockerfile")]).unwrap();
        assert_eq!(options.dockerfile.unwrap().folder, "dockerfile");
    }

    #[test]
    fn the_node_fetches_remote_contexts() {
        let options = read(&[("context", "https://example.com/a.git#main")]).unwrap();
        assert_eq!(options.files, Files::Remote("https://example.com/a.git#main".into()));
        assert_eq!(options.dockerfile, None);
    }

    #[test]
    fn what_is_not_possible_is_refused() {
        assert_eq!(read(&[("requestid", "frontend.lint")]).unwrap().header.report, "lint");
        assert_eq!(read(&[("requestid", "frontend.other")]), Err(Refused::Report("frontend.other".into())));
        for (key, value) in [
            ("frontend.caps", "moby.buildkit.frontend.other"),
            ("build-arg:BUILDKIT_SYNTAX", "example/frontend:1"),
            ("context:x", "oci-layout://x"),
            ("add-hosts", "db=nowhere"),
            ("ulimit", "nofile"),
            ("shm-size", "much"),
        ] {
            assert!(matches!(read(&[(key, value)]), Err(Refused::Other(_))), "{key}={value}");
        }
    }

    #[test]
    fn only_dockers_own_syntax_is_taken() {
        for own in [
            "# syntax=docker/dockerfile:1\nFROM a",
            "#Syntax = docker.io/docker/dockerfile-upstream:master@sha256:aa\r\nFROM a",
            "FROM a\n# syntax=other",
            "# escape=`\n# syntax=docker/dockerfile",
            "# a comment\n# syntax=other",
        ] {
            assert_eq!(check_syntax(own), Ok(()), "{own}");
        }
        let (line, why) = check_syntax("# escape=`\n# syntax=registry:5000/front:2\nFROM a").unwrap_err();
        assert!(line == 2 && why.contains("registry:5000/front:2"), "{why}");
    }
}
