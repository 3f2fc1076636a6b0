use super::*;

const YAML: &str = r#"# Traefik
x-lan: &lan
  sourceRange: [10.0.0.0/8, "fd00::/8"]
http:
  routers:
    nas:
      rule: "Host(`nas.{{ env "DOMAIN" }}`)"
  Middlewares:
    Local:
      ipAllowList:
        <<: *lan
    gzip:
      compress: {}
    safe:
      headers:
        stsSeconds: 600
        contentSecurityPolicy: |
          default-src 'self';
          img-src 'self'
        customResponseHeaders:
          Server:
        customRequestHeaders: {}
    bouncer:
      plugin:
        crowdsec: {key: secret}
    office:
      ipAllowList:
        sourceRange:
          - {{ env "OFFICE" }}
  serversTransports:
    own:
      insecureSkipVerify: true
tls:
  options: {}
"#;

fn read(bytes: &[u8]) -> Result<Parts, String> {
    let mut parts = Parts::default();
    parts.read("f", bytes).map(|()| parts)
}

fn lines(parts: &Parts) -> Vec<String> {
    parts.labels.iter().map(|(key, value)| format!("{}={value}", &key["traefik.http.".len()..])).collect()
}

#[test]
fn a_file_becomes_labels_and_the_rest_is_named() {
    let parts = read(YAML.as_bytes()).unwrap();
    assert_eq!(
        lines(&parts),
        [
            "middlewares.bouncer.plugin=true",
            "middlewares.gzip.compress=true",
            "middlewares.local.ipallowlist.sourcerange=10.0.0.0/8,fd00::/8",
            "middlewares.safe.headers.contentsecuritypolicy=default-src 'self'; img-src 'self'",
            "middlewares.safe.headers.customresponseheaders.server=",
            "middlewares.safe.headers.stsseconds=600",
            "serverstransports.own.insecureskipverify=true",
        ]
    );
    let left_out: Vec<&str> = parts.left_out.iter().map(|(path, _)| path.as_str()).collect();
    assert_eq!(left_out, ["http.Middlewares.office", "http.routers.nas", "tls", "x-lan"]);
}

#[test]
fn encodings_and_line_ends_do_not_matter() {
    let windows = format!("\u{feff}{}", YAML.replace('\n', "\r\n"));
    let little: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [windows.into_bytes(), little, big] {
        assert_eq!(read(&bytes).unwrap(), read(YAML.as_bytes()).unwrap());
    }
}

#[test]
fn toml_has_tables_numbers_and_lists_of_tables() {
    let text = "# a: b\n[http.middlewares.gzip.compress]\n[http.middlewares.slow.rateLimit]\naverage = 100\n\
                [[http.serversTransports.own.certificates]]\ncertFile = 'a.pem'\n";
    assert_eq!(
        lines(&read(text.as_bytes()).unwrap()),
        [
            "middlewares.gzip.compress=true",
            "middlewares.slow.ratelimit.average=100",
            "serverstransports.own.certificates[0].certfile=a.pem"
        ]
    );
}

#[test]
fn a_list_that_admits_no_client_does_not_vanish() {
    let parts = read(b"http: {middlewares: {a: {ipAllowList: {sourceRange: []}, compress: {} } } }").unwrap();
    assert_eq!(lines(&parts), ["middlewares.a.compress=true", "middlewares.a.ipallowlist=true"]);
}

#[test]
fn unclear_files_are_refused() {
    for (text, why) in [
        ("http:\n  {{ range $i := until 3 }}\n", "f:2: a Go template generates"),
        ("http:\n  {{ env \"ALL\" }}\n", "f:2: a Go template generates"),
        ("http: {}\n---\ntls: {}\n", "starts here, and a file may have only one"),
        ("http: !env A\n", "only `!reset` and `!override` are supported"),
        ("[http]\na = \n", "f:2: invalid TOML"),
        ("http:\n  middlewares:\n    - a\n", "f: http.middlewares must be a mapping"),
        ("[http.middlewares.a.compress]\n[http.middlewares.A.retry]\n", "is defined twice"),
        ("[http.middlewares.a.addPrefix]\nprefix = '/a'\nPrefix = '/b'\n", "is defined twice"),
    ] {
        let error = read(text.as_bytes()).unwrap_err();
        assert!(error.contains(why), "{text}: {error}");
    }
}

/// Pseudo-random numbers from a seed.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % limit
    }

    fn case(&mut self, word: &str) -> String {
        word.chars()
            .map(|letter| if self.below(2) == 0 { letter.to_ascii_uppercase() } else { letter })
            .collect()
    }

    fn text(&mut self) -> String {
        let pieces = ["a", "'", "\"", "\\", "#", ": ", "=", "$2y$", "[", "é", "null"];
        (0..=self.below(4)).map(|_| pieces[self.below(pieces.len())]).collect::<String>() + "z"
    }
}

/// Writes the same middlewares as labels, as YAML and as TOML.
fn sample(random: &mut Random) -> (Labels, String, String) {
    let (mut labels, mut yaml, mut toml) =
        (Labels::new(), "http:\n  middlewares:\n".to_owned(), String::new());
    for number in 0..=random.below(4) {
        let name = format!("m{number}");
        let kind = ["basicauth", "chain", "forwardauth"][random.below(3)];
        yaml += &format!("    {}:\n      {}:\n", random.case(&name), random.case(kind));
        toml += &format!("[http.middlewares.{}.{}]\n", random.case(&name), random.case(kind));
        for option in ["users", "address", "realm"].into_iter().take(1 + random.below(3)) {
            let texts: Vec<String> = (0..=random.below(3)).map(|_| random.text()).collect();
            // Texts and lists of JSON are valid in both formats.
            let value = match texts.as_slice() {
                [one] => serde_json::to_string(one).unwrap(),
                _ => serde_json::to_string(&texts).unwrap(),
            };
            yaml += &format!("        {}: {value}\n", random.case(option));
            toml += &format!("{} = {value}\n", random.case(option));
            labels.insert(format!("{MIDDLEWARES}{name}.{kind}.{option}"), texts.join(","));
        }
    }
    (labels, yaml, toml)
}

#[test]
fn both_formats_give_the_labels_that_they_were_written_from() {
    for seed in 0..200 {
        let mut random = Random(seed);
        let (labels, yaml, toml) = sample(&mut random);
        for text in [yaml, toml] {
            assert_eq!(read(text.as_bytes()).unwrap().labels, labels, "seed {seed}:\n{text}");
            // A file that was cut off is refused, or has keys that managers accept.
            if let Ok(parts) = read(&text.as_bytes()[..random.below(text.len())]) {
                assert!(parts.labels.keys().all(|key| middleware::Key::parse(key).is_some()), "seed {seed}");
            }
        }
    }
}

#[test]
fn a_long_key_is_refused_before_each_label_repeats_it() {
    let key = "k".repeat(LONGEST_PATH);
    let why = read(format!("http: {{middlewares: {{a: {{headers: {{{key}: {{x: 1}}}}}}}}}}").as_bytes())
        .unwrap_err();
    assert!(why.ends_with("longer than 512 characters: shorten it"), "{why}");
}
