//! Parses every instruction in the forms that users write, and random text.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::super::{Dockerfile, Start};
use super::*;

fn one(text: &str) -> Result<Instruction, String> {
    let file = Dockerfile::parse(&format!("FROM a\n{text}")).map_err(|e| e.why)?;
    Ok(file.stages[0].steps[0].instruction.clone())
}

fn shell(text: &str) -> Command {
    Command::Shell(text.into())
}

fn exec(words: &[&str]) -> Command {
    Command::Exec(words.iter().map(ToString::to_string).collect())
}

#[test]
fn commands_have_two_forms() {
    assert_eq!(one("cmd [\"a\", \"b c\"]"), Ok(Instruction::Cmd(exec(&["a", "b c"]))));
    assert_eq!(one("CMD []"), Ok(Instruction::Cmd(exec(&[]))));
    assert_eq!(one("ENTRYPOINT exec top -b"), Ok(Instruction::Entrypoint(shell("exec top -b"))));
    let Ok(Instruction::Run(run)) =
        one("RUN --mount=type=cache,target=/c --network=none make \\\n # x\n all")
    else {
        panic!()
    };
    assert_eq!((run.command, run.network, run.mounts.len()), (shell("make  all"), RunNetwork::None, 1));
    let Ok(Instruction::Run(run)) = one("RUN <<EOF\na\nb\nEOF") else { panic!() };
    assert_eq!(run.command, shell("a\nb\n"));
    let Ok(Instruction::Run(run)) = one("RUN <<-'EOF'\n\t#!/usr/bin/awk -f\n\tBEGIN {}\nEOF") else {
        panic!()
    };
    assert_eq!((run.command, run.is_script), (shell("#!/usr/bin/awk -f\nBEGIN {}\n"), true));
    let Ok(Instruction::Run(run)) = one("RUN cat <<EOF > /x\n$a\nEOF") else { panic!() };
    assert_eq!(run.command, shell("cat <<EOF > /x\n$a\nEOF"));
}

/// The text of a trigger is parsed again when an image is built on this one.
#[test]
fn triggers_keep_their_documents() {
    for text in ["RUN <<EOF\na\nb\nEOF", "COPY <<A <<-B /x/\n$a\nA\nb\nB", "ENV A=b"] {
        let Ok(Instruction::Onbuild(trigger)) = one(&format!("ONBUILD {text}")) else { panic!("{text}") };
        assert_eq!(one(&trigger), one(text), "{text}");
    }
}

#[test]
fn files_come_from_several_places() {
    let Ok(Instruction::Copy(copy)) = one("COPY --from=build --chown=app:app --chmod=755 [\"a b\", \"/x/\"]")
    else {
        panic!()
    };
    assert_eq!((copy.from.as_str(), copy.chown.as_str(), copy.chmod.as_str()), ("build", "app:app", "755"));
    assert_eq!((copy.sources, copy.target.as_str()), (vec!["a b".to_owned()], "/x/"));
    let Ok(Instruction::Copy(copy)) = one("COPY <<one.txt a <<'two' /x/\n1\none.txt\n2\ntwo") else {
        panic!()
    };
    assert_eq!((copy.here_docs.len(), copy.sources), (2, vec!["a".to_owned()]));
    assert!(one("COPY a").unwrap_err().contains("at least two arguments"));
    assert!(one("COPY --form=x a b").unwrap_err().contains("no flag --form"));
}

#[test]
fn settings_are_read() {
    let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
    assert_eq!(one("ENV a=\"b c\" d=e"), Ok(Instruction::Env(vec![pair("a", "\"b c\""), pair("d", "e")])));
    assert_eq!(one("ENV a  b c"), Ok(Instruction::Env(vec![pair("a", "b c")])));
    assert_eq!(
        one("ARG a b=1"),
        Ok(Instruction::Arg(vec![("a".into(), None), ("b".into(), Some("1".into()))]))
    );
    let Ok(Instruction::Healthcheck(health)) =
        one("HEALTHCHECK --interval=1m30s --retries=2 CMD curl x || exit 1")
    else {
        panic!()
    };
    assert_eq!((health.interval.as_secs(), health.retries), (90, 2));
    assert_eq!(health.test, HealthTest::Shell("curl x || exit 1".into()));
    assert_eq!(one("EXPOSE 80 443/tcp"), Ok(Instruction::Expose(vec!["80".into(), "443/tcp".into()])));
    for (bad, words) in [
        ("RUM x", "did you mean RUN?"),
        ("FORM x", "did you mean FROM?"),
        ("RUN", "requires at least one argument"),
        ("SHELL sh -c", "JSON form"),
        ("ONBUILD FROM x", "isn't allowed"),
        ("ENV a=1 b", "can't find = in"),
        ("RUN --mount=type=cash,target=/x a", "unsupported mount type cash"),
        ("HEALTHCHECK --interval=5 CMD x", "invalid duration 5"),
    ] {
        let why = one(bad).unwrap_err();
        assert!(why.contains(words), "{bad}: {why}");
    }
}

#[test]
fn a_build_needs_the_stages_that_its_target_leads_to() {
    let text = "ARG V=1\nFROM base:$V AS one\nFROM scratch AS unused\nFROM one AS Two\nRUN --mount=from=one,target=/x a\n\
                FROM ${OTHER:-alpine}\nCOPY --from=two a b\nCOPY --from=0 a b\nCOPY --from=nginx a b";
    let file = Dockerfile::parse(text).unwrap();
    let args = file.global_args(&[("V".to_owned(), "2".to_owned())].into()).unwrap();
    assert_eq!(file.start(0, &args), Ok(Start::Image("base:2".into())));
    assert_eq!(file.start(2, &args), Ok(Start::Stage(0)));
    assert_eq!(file.start(3, &args), Ok(Start::Image("alpine".into())));
    let needed = [(0, [].into()), (2, [0].into()), (3, [0, 2].into())];
    assert_eq!(file.needed(3, &args), Ok(needed.into()));
    assert_eq!(file.target("TWO"), Ok(2));
    assert!(file.target("three").unwrap_err().contains("one, unused, two"));
    for (bad, line) in [("RUN a", 1), ("", 1), ("FROM a b", 1)] {
        assert_eq!(Dockerfile::parse(bad).unwrap_err().line, line, "{bad}");
    }
    let twice = Dockerfile::parse("FROM a AS x\nFROM b AS X").unwrap();
    assert_eq!((twice.target("x"), twice.warnings.len()), (Ok(1), 1), "the later stage, with a warning");
    let blank = Dockerfile::parse("ARG V\nFROM $V").unwrap();
    assert!(blank.start(0, &BTreeMap::new()).unwrap_err().why.contains("should not be blank"));
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused(text in "(FROM a\n)?((RUN|COPY|ENV|HEALTHCHECK|ADD|FROM|ARG|ONBUILD|LABEL) [-a-z=\"'<$\\\\\\[\\], \n\t]{0,20}\n){0,5}") {
        if let Err(e) = Dockerfile::parse(&text) {
            prop_assert!(e.line >= 1 && e.line <= text.lines().count().max(1), "{e}");
        }
    }

    /// Byte order mark, line ends and comments do not change the result.
    #[test]
    fn line_ends_and_comments_mean_nothing(words in proptest::collection::vec("[a-z]{1,8}", 1..6)) {
        let plain = format!("FROM a\nRUN {}\n", words.join(" "));
        let saved = format!("# a comment\r\nfrom a\r\n\r\nrun {}\r\n", words.join(" \\\r\n # more\r\n"));
        let of = |text: &str| Dockerfile::parse(text).unwrap().stages[0].steps[0].instruction.clone();
        prop_assert_eq!(of(&plain), of(&saved));
    }
}
