//! Path patterns of `.dockerignore` and `COPY` (Go's `filepath.Match`, with `**` as in moby/patternmatcher), and
//! patterns for values of variables. A match takes at most as many steps as the product of the lengths of pattern and
//! text.

/// A list of patterns, of which the last match decides. A pattern with a leading `!` excludes what earlier ones match.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PathPatterns {
    all: Vec<Pattern>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Pattern {
    takes_back: bool,
    text: String,
    /// Parsed pattern; none if the text has no special characters.
    tokens: Option<Vec<Token>>,
}

impl PathPatterns {
    /// Parses a `.dockerignore`: one pattern per line, `#` for comments.
    pub fn parse(text: &str) -> PathPatterns {
        let lines = text.lines();
        PathPatterns::new(lines.filter(|line| !line.starts_with('#')))
    }

    /// Creates a list of single patterns. Empty ones are ignored.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a str>) -> PathPatterns {
        let pattern = |text: &str| {
            let text = text.trim();
            let (takes_back, text) = match text.strip_prefix('!') {
                Some(rest) => (true, rest.trim()),
                None => (false, text),
            };
            let text = clean(text);
            let tokens = is_pattern(&text).then(|| tokens(&text, true));
            (!text.is_empty()).then_some(Pattern { takes_back, text, tokens })
        };
        PathPatterns { all: patterns.into_iter().filter_map(pattern).collect() }
    }

    /// True if the path, or a directory that contains it, matches. `path` has no leading `/`.
    pub fn matches(&self, path: &str) -> bool {
        let mut is_matched = false;
        for pattern in &self.all {
            // Other patterns cannot change the result.
            if pattern.takes_back == is_matched && pattern.matches(path) {
                is_matched = !pattern.takes_back;
            }
        }
        is_matched
    }

    /// True if files below a matched directory may still be wanted, because some pattern has a leading `!`.
    pub fn may_take_back(&self) -> bool {
        self.all.iter().any(|pattern| pattern.takes_back)
    }
}

impl Pattern {
    fn matches(&self, path: &str) -> bool {
        let Some(tokens) = &self.tokens else {
            let rest = path.strip_prefix(self.text.as_str());
            return rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        };
        let mut states = States::new(tokens, true);
        states.begin(0);
        for c in path.chars() {
            if c == '/' && states.whole().is_some() {
                return true;
            }
            if !states.pass(c) {
                return false;
            }
        }
        states.whole().is_some()
    }
}

/// Normalizes a path: `./a//b/` and `/a/b` become `a/b`, `a/../b` becomes `b`.
pub fn clean(text: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in text.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// True if a pattern contains special characters.
pub fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?', '[', '\\'])
}

/// True if one component of a path matches, by the rules of Go's `filepath.Match`: `*`, `?`, `[a-z]`, `[^a-z]`, and `\`
/// before a literal character.
pub fn matches_name(pattern: &str, name: &str) -> bool {
    let tokens = tokens(pattern, false);
    let mut states = States::new(&tokens, true);
    states.begin(0);
    name.chars().all(|c| states.pass(c)) && states.whole().is_some()
}

/// Returns the end of the shortest or longest match at the beginning of a text, as in `${NAME#PATTERN}`.
pub fn matching_start(pattern: &str, text: &str, is_longest: bool) -> Option<usize> {
    let tokens = tokens(pattern, false);
    let mut states = States::new(&tokens, true);
    states.begin(0);
    let mut found = states.whole().map(|_| 0);
    for (at, c) in text.char_indices() {
        if found.is_some() && !is_longest || !states.pass(c) {
            break;
        }
        found = states.whole().map(|_| at + c.len_utf8()).or(found);
    }
    found
}

/// Returns the start of the shortest or longest match at the end of a text, as in `${NAME%PATTERN}`.
pub fn matching_end(pattern: &str, text: &str, is_longest: bool) -> Option<usize> {
    let tokens = tokens(pattern, false);
    let mut states = States::new(&tokens, is_longest);
    for (at, c) in text.char_indices() {
        states.begin(at);
        states.pass(c);
    }
    states.begin(text.len());
    states.whole()
}

/// An element of a parsed pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    One(char),
    /// Any character except `/`.
    NoSlash,
    /// Any character.
    Any,
    Class {
        is_negated: bool,
        ranges: Vec<(char, char)>,
    },
    /// Any number of characters except `/`.
    Name,
    /// Nothing, or any characters up to and including a `/`.
    Folders,
    /// Any number of characters.
    Rest,
    /// An unterminated class or escape, which matches nothing.
    Nothing,
}

impl Token {
    fn may_be_empty(&self) -> bool {
        matches!(self, Token::Name | Token::Folders | Token::Rest)
    }
}

/// Parses a pattern. In a path, a single `*` does not match `/`.
fn tokens(pattern: &str, is_path: bool) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut rest = pattern.chars();
    while let Some(c) = rest.next() {
        tokens.push(match c {
            '*' if is_path && rest.as_str().starts_with('*') => {
                let after = &rest.as_str()[1..];
                let below = after.strip_prefix('/').unwrap_or(after);
                // `**.env` matches the end of the whole path, not only of a name in it.
                let is_end = tokens.is_empty() && below == after && !is_pattern(after);
                rest = below.chars();
                if below.is_empty() || is_end { Token::Rest } else { Token::Folders }
            }
            '*' => {
                if is_path {
                    Token::Name
                } else {
                    Token::Rest
                }
            }
            '?' => {
                if is_path {
                    Token::NoSlash
                } else {
                    Token::Any
                }
            }
            '[' => class(&mut rest).unwrap_or(Token::Nothing),
            '\\' => rest.next().map_or(Token::Nothing, Token::One),
            plain => Token::One(plain),
        });
    }
    tokens
}

/// Parses a character class after its `[`, up to and including the `]`.
fn class(rest: &mut std::str::Chars<'_>) -> Option<Token> {
    let text = rest.as_str();
    let inner = text.strip_prefix(['^', '!']).unwrap_or(text);
    let is_negated = inner.len() < text.len();
    *rest = inner.chars();
    let mut ranges = Vec::new();
    loop {
        let low = rest.next()?;
        if low == ']' && !ranges.is_empty() {
            return Some(Token::Class { is_negated, ranges });
        }
        let high = rest.as_str().strip_prefix('-').and_then(|after| after.chars().next());
        match high.filter(|high| *high != ']') {
            Some(high) => {
                rest.nth(1);
                ranges.push((low, high));
            }
            None => ranges.push((low, low)),
        }
    }
}

/// State of a matcher that follows all possible matches at once. For each token, it stores the position in the text at
/// which the match that has reached this token began.
struct States<'a> {
    tokens: &'a [Token],
    begun: Vec<Option<usize>>,
    next: Vec<Option<usize>>,
    /// True if the match that began first is kept when two reach the same token, false for the one that began last.
    prefers_first: bool,
}

impl<'a> States<'a> {
    fn new(tokens: &'a [Token], prefers_first: bool) -> States<'a> {
        let none = vec![None; tokens.len() + 1];
        States { tokens, begun: none.clone(), next: none, prefers_first }
    }

    /// Starts a match at position `at` of the text.
    fn begin(&mut self, at: usize) {
        std::mem::swap(&mut self.begun, &mut self.next);
        self.come_to(0, at);
        std::mem::swap(&mut self.begun, &mut self.next);
    }

    /// Moves a match that began at `begun` to a token, and also to the next ones if that token can match nothing.
    fn come_to(&mut self, token: usize, begun: usize) {
        for at in token..self.next.len() {
            self.stay_at(at, begun);
            if !self.tokens.get(at).is_some_and(Token::may_be_empty) {
                break;
            }
        }
    }

    fn stay_at(&mut self, token: usize, begun: usize) {
        let other = self.next[token].unwrap_or(begun);
        self.next[token] = Some(if self.prefers_first { other.min(begun) } else { other.max(begun) });
    }

    /// Processes the next character. Returns false if no match is possible any more.
    fn pass(&mut self, c: char) -> bool {
        self.next.fill(None);
        let tokens = self.tokens;
        for (at, token) in tokens.iter().enumerate() {
            let Some(begun) = self.begun[at] else { continue };
            let is_it = match token {
                Token::One(one) => *one == c,
                Token::Any => true,
                Token::NoSlash => c != '/',
                Token::Class { is_negated, ranges } => {
                    ranges.iter().any(|(low, high)| (*low..=*high).contains(&c)) != *is_negated
                }
                Token::Nothing => false,
                Token::Name | Token::Rest => {
                    if *token == Token::Rest || c != '/' {
                        self.come_to(at, begun);
                    }
                    false
                }
                Token::Folders => {
                    self.stay_at(at, begun);
                    c == '/'
                }
            };
            if is_it {
                self.come_to(at + 1, begun);
            }
        }
        std::mem::swap(&mut self.begun, &mut self.next);
        self.begun.iter().any(Option::is_some)
    }

    /// Returns the start of the match that has reached the end of the pattern.
    fn whole(&self) -> Option<usize> {
        self.begun[self.tokens.len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_part_matches_as_in_go() {
        for (pattern, name, expected) in [
            ("*", "abc", true),
            ("a*c", "abbc", true),
            ("a*b*c", "aXbYbc", true),
            ("a*b", "abc", false),
            ("?b", "ab", true),
            ("?", "", false),
            ("[a-c]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("[]a]", "]", true),
            ("[a", "a", false),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("", "", true),
            ("ä*", "äöü", true),
        ] {
            assert_eq!(matches_name(pattern, name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn the_last_pattern_that_matches_counts() {
        let ignore = PathPatterns::parse(
            "# comment\r\n\r\nnode_modules/\r\n/target\n**/*.log\n!keep.log\n  docs/**  \n!docs/a/index.md\n",
        );
        for (path, expected) in [
            ("node_modules", true),
            ("node_modules/a/b.js", true),
            ("src/node_modules", false),
            ("target/x", true),
            ("a.log", true),
            ("x/y/a.log", true),
            ("keep.log", false),
            ("x/keep.log", true),
            ("docs", false),
            ("docs/b", true),
            ("docs/a/index.md", false),
            ("src/main.rs", false),
        ] {
            assert_eq!(ignore.matches(path), expected, "{path}");
        }
        assert!(ignore.may_take_back());
        assert!(
            PathPatterns::new(["*", "!a"]).matches("b") && !PathPatterns::new(["*", "!a"]).matches("a/b")
        );
        assert_eq!(PathPatterns::parse("."), PathPatterns::default());
    }

    /// Expected results are those of moby/patternmatcher.
    #[test]
    fn two_stars_stand_for_folders() {
        for (pattern, matched, others) in [
            ("**.env", &[".env", "sub/.env", "a/b/prod.env", "x.env/y"][..], &["env", ".envrc"][..]),
            ("**/.env", &[".env", "sub/.env"], &["prod.env", "a/prod.env"]),
            ("**key*.pem", &["key.pem", "a/b/key1.pem"], &["my-key.pem"]),
            ("**/*.py[co]", &["a.pyc", "a/b.pyo"], &["a.py", "a/b.pyx"]),
            ("a/**/b", &["a/b", "a/x/y/b", "a/x/b/c"], &["b", "a/xb", "ab"]),
            ("a/**", &["a/b", "a/b/c"], &["a", "ab"]),
            ("**", &["a", "a/b"], &[]),
            ("**/a/**/*.x", &["a/1.x", "z/a/b/2.x"], &["z/1.x"]),
            ("a*/b", &["abc/b/c"], &["a/c/b", "a/x/b"]),
        ] {
            let patterns = PathPatterns::new([pattern]);
            assert_eq!(matched.iter().find(|path| !patterns.matches(path)), None, "{pattern}");
            assert_eq!(others.iter().find(|path| patterns.matches(path)), None, "{pattern}");
        }
    }

    /// A matcher that tries one alternative after another would need exponential time here.
    #[test]
    fn many_stars_take_no_longer() {
        let (patterns, path) = (PathPatterns::new([&*"**/a/".repeat(20)]), "a/".repeat(500) + "b");
        assert!(patterns.matches(&path));
        assert!(!PathPatterns::new([&*("**/a/".repeat(20) + "c")]).matches(&path));
        assert!(!matches_name(&"*a".repeat(20), &("a".repeat(500) + "b")));
    }

    #[test]
    fn parts_of_a_text_are_found_as_a_shell_does() {
        for (pattern, text, [first, start], [last, end]) in [
            ("*/", "x/y/z", [Some(2), Some(4)], [None, None]),
            (".*", "a.b.c", [None, None], [Some(3), Some(1)]),
            ("*", "ab", [Some(0), Some(2)], [Some(2), Some(0)]),
            ("a", "aba", [Some(1), Some(1)], [Some(2), Some(2)]),
            ("?", "äb", [Some(2), Some(2)], [Some(2), Some(2)]),
            ("", "ab", [Some(0), Some(0)], [Some(2), Some(2)]),
            ("x", "", [None, None], [None, None]),
        ] {
            assert_eq!([false, true].map(|longest| matching_start(pattern, text, longest)), [first, start]);
            assert_eq!([false, true].map(|longest| matching_end(pattern, text, longest)), [last, end]);
        }
    }
}
