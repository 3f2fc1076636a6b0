//! Checks that `docs/stack-file-keys.md` matches the parser.

use expect_test::expect_file;

const HEAD: &str = "# Stack file keys\n\nThe effect of each key of a [stack file](stack-files.md), written by `cargo xtask gen`.\n";

#[test]
fn the_page_has_the_table() {
    expect_file!["../../../docs/stack-file-keys.md"]
        .assert_eq(&format!("{HEAD}\n{}", swarm_stack::support_table()));
}
