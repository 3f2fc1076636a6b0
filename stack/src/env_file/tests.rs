use super::*;

fn lookup(name: &str) -> Option<String> {
    (name == "HOST").then(|| "h1".into())
}

fn parse(text: &str, lookup: Lookup<'_>) -> Parsed {
    super::parse(text, &Surroundings::of(lookup))
}

#[test]
fn values() {
    let text = "# comment\r\nA=1\r\nexport B = two words # comment\n\nC='$x # \\' kept'\nD=\"a\\nb ${HOST} \\$y\" # c\n\
                E=\"first\nsecond\"\nF: yaml\nG=\nHOST\nNONE\nI=a#b\nJ=$A-${K:-d}\nexported=x\nL= # c\nM=#c\nN=\"\"";
    let Parsed { found, problems, unset, .. } = parse(text, &lookup);
    assert_eq!((problems, unset), (vec![], vec![]));
    let expected = [
        ("A", "1"),
        ("B", "two words"),
        ("C", "$x # ' kept"),
        ("D", "a\nb h1 $y"),
        ("E", "first\nsecond"),
        ("F", "yaml"),
        ("G", ""),
        ("HOST", "h1"),
        ("I", "a#b"),
        ("J", "1-d"),
        ("L", "# c"),
        ("M", "#c"),
        ("N", ""),
        ("exported", "x"),
    ];
    let found: Vec<(&str, &str)> =
        found.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    assert_eq!(found, expected);
}

#[test]
fn raw_values() {
    let Parsed { found, problems, .. } =
        parse_raw("# c\r\nA=\"x\" # $y\r\n\nHOST\n b c=1\n", &Surroundings::of(&lookup));
    assert_eq!(found["A"], "\"x\" # $y");
    assert_eq!(found["HOST"], "h1");
    assert_eq!(problems.len(), 1);
    assert_eq!(problems[0].line, 5);
}

#[test]
fn variables_that_are_not_set_are_replaced_by_nothing() {
    let Parsed { found, problems, unset, .. } = parse("A=1\nB=x$NONE\n", &lookup);
    assert_eq!((found["B"].as_str(), problems), ("x", vec![]));
    assert_eq!(unset, [(2, "NONE".to_owned())]);
}

#[test]
fn problems_have_lines() {
    for (text, line, expected) in [
        ("A=1\nB=x$ ${", 2, "invalid variable `${}`"),
        ("\n\na b=1", 3, "invalid variable name `a b`"),
        ("A=1\nB=\"x\nC=2", 2, "the quote of `\"x` is not closed"),
        ("A=\"x\" y!", 1, "`y!` follows a closed quote"),
        ("A='x\n\ny'\nB='\n' y z", 4, "`y z` follows a closed quote"),
        ("=x", 1, "invalid variable name ``"),
    ] {
        let problems = parse(text, &lookup).problems;
        assert!(problems[0].text.starts_with(expected), "{text}: {problems:?}");
        assert_eq!(problems[0].line, line, "{text}");
    }
}

/// Counting the lines from the start for each variable would take hours.
#[test]
fn a_long_file_is_read_once() {
    let lines = 300_000;
    let problems = parse(&("A=1\n".repeat(lines) + "="), &lookup).problems;
    assert_eq!(problems[0].line as usize, lines + 1);
}

#[test]
fn values_that_multiply_end_with_an_error() {
    for times in [2, 3, 1000] {
        let line = |n: usize| format!("V{}={}\n", n + 1, format!("${{V{n}}}").repeat(times));
        let Parsed { found, problems, .. } =
            parse(&format!("V0=x\n{}", (0..40).map(line).collect::<String>()), &lookup);
        assert!(found.values().map(String::len).sum::<usize>() <= MOST_ADDED + 1);
        assert!(problems.len() == 1 && problems[0].text.contains("more than 16 MB"), "{problems:?}");
    }
}

#[test]
fn values_that_surprise_have_a_warning() {
    let Parsed { found, problems, warnings, .. } =
        parse("A='pass'word\nB= # set it\nC=#c\nD='d' # c\n", &lookup);
    assert_eq!(
        (Vec::from_iter(found.into_values()), problems),
        (["pass", "# set it", "#c", "d"].map(String::from).into(), vec![])
    );
    assert_eq!(Vec::from_iter(warnings.iter().map(|warning| warning.line)), [1, 2]);
}
