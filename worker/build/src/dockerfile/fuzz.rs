//! Fuzz target `dockerfile`: the input is a Dockerfile.

use std::collections::BTreeMap;

use super::{Dockerfile, DockerfileError, Instruction, Report, expand, expand_document};

/// Returns the inputs from which the fuzzer starts.
pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "# syntax=docker/dockerfile:1\nARG V=1\nFROM --platform=$BUILDPLATFORM a:${V:-2} AS b\nRUN --mount=type=cache,target=/c,id=x --network=none make \\\n  # comment\n  all\nFROM b\nCOPY --from=b --chown=1:2 --chmod=644 [\"a b\", \"/c\"]\n",
        "FROM a\nENV B=\"x $A\" C='y' D=${A##*/}${A%b?}${A//a/b}${A:+z}\nLABEL a b\nEXPOSE 80/udp 81-82\nUSER 1:2\nWORKDIR /w\nVOLUME [\"/v\"]\nSTOPSIGNAL 9\nONBUILD ADD --checksum=sha256:1 a b\n",
        "FROM a\nRUN <<EOF cat <<-'END'\necho $A\nEOF\n\tx\n\tEND\nCOPY <<F /f\n${A} \\$\nF\n",
        "# escape=`\nfrom a\nSHELL [\"sh\", \"-c\"]\nHEALTHCHECK --interval=1m30s --retries=2 CMD a `\n b\nENTRYPOINT [\"e\"]\nCMD c\nMAINTAINER m\nRUN --mount=type=secret,id=s,required x\n",
    ];
    texts.map(Vec::from).into()
}

/// Checks that an error has a line of the file, and that a file from Windows means the same.
pub fn check(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    if let Err(error) = read(&text) {
        assert!((1..=text.lines().count().max(1)).contains(&error.line), "{error}");
    }
    let parsed = Dockerfile::parse(&text);
    if let Ok(file) = &parsed {
        let report = Report { file, text: &text, name: "Dockerfile", target: "", args: &BTreeMap::new() };
        assert!(report.json("lint").is_ok() && report.json("targets").is_ok());
        drop(report.json("outline"));
    }
    // Here-documents keep their line ends, as in BuildKit.
    if !text.contains('\r') && !text.contains("<<") {
        assert_eq!(Dockerfile::parse(&text.replace('\n', "\r\n")), parsed);
    }
}

/// Parses a file and expands variables in all of its text, as a build does.
pub(super) fn read(text: &str) -> Result<usize, DockerfileError> {
    let file = Dockerfile::parse(text)?;
    let value = |name: &str| (name == "A").then(|| "aaaa/b*".repeat(30));
    let steps = file.args.iter().chain(file.stages.iter().flat_map(|stage| &stage.steps));
    let expanded = steps.map(|step| {
        let of_line = |why| DockerfileError::new(step.line, why);
        let documents = match &step.instruction {
            Instruction::Copy(copy) => copy.here_docs.as_slice(),
            _ => &[],
        };
        let texts = documents.iter().map(|doc| expand_document(&doc.content, &value));
        let texts = texts.chain([expand(&step.text, file.escape, &value)]);
        texts.map(|text| text.map(|text| text.len()).map_err(of_line)).sum::<Result<usize, _>>()
    });
    let length = expanded.sum::<Result<usize, _>>()?;
    let args = file.global_args(&Default::default())?;
    file.needed(file.stages.len() - 1, &args).map(|_| length)
}

#[test]
fn seeds_pass() {
    seeds().iter().for_each(|seed| check(seed));
}

#[test]
fn seeds_are_valid_dockerfiles() {
    for seed in seeds() {
        read(&String::from_utf8(seed).unwrap()).unwrap();
    }
}
