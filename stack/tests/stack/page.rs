//! Checks that the table of keys in `docs/stack-files.md` matches the parser.

use expect_test::expect_file;

/// Line before the generated part of the page.
const MARK: &str =
    "<!-- The rest is written by the tests of `stack`: `UPDATE_EXPECT=1 cargo test -p swarm-stack`. -->\n";

#[test]
fn the_page_has_the_table() {
    let page = std::fs::read_to_string("../docs/stack-files.md").expect("docs/stack-files.md");
    let (text, _) = page.split_once(MARK).expect("the mark before the table");
    expect_file!["../../../docs/stack-files.md"]
        .assert_eq(&format!("{text}{MARK}\n{}", swarm_stack::support_table()));
}
