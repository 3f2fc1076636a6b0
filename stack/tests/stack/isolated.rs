//! Files that may refer to nothing on the machine that loads them.

use swarm_stack::{Choice, Isolated, load, specs};

fn errors(text: &str) -> String {
    let source = Isolated(text.into());
    let loaded = load(&Choice { files: vec!["-".into()], ..Choice::default() }, &source);
    super::lines(&loaded.errors) + &super::lines(&specs(&loaded, "shop", &source).errors)
}

#[test]
fn every_reference_to_the_machine_is_an_error_at_its_line() {
    const FILE: &str = "other files are not available here";
    const RELATIVE: &str = "is a relative path";
    for (line, part) in [
        ("    env_file: /etc/passwd", FILE),
        ("    env_file: .env", RELATIVE),
        ("    label_file: /etc/passwd", FILE),
        ("    extends: {file: /etc/passwd, service: root}", FILE),
        ("    volumes: ['./data:/data']", RELATIVE),
        ("    volumes: ['~/data:/data']", RELATIVE),
        ("    environment: {A: $PATH}", "the variable PATH is not available here"),
        ("include: [other.yaml]", "cannot read other.yaml: other files are not available here"),
        ("configs: {a: {file: /etc/passwd}}", FILE),
        ("secrets: {a: {file: /etc/passwd}}", FILE),
        ("secrets: {a: {environment: PATH}}", "the variable PATH that provides its content is not set"),
    ] {
        let errors = errors(&format!("services:\n  web:\n    image: web:1\n{line}\n"));
        assert!(!errors.contains("read /-"), "{errors}");
        // `label_file` has only the position of its service.
        let at = if line.contains("label_file") { "-:3:" } else { "-:4:" };
        assert!(errors.starts_with(at) && errors.contains(part), "{line}: {errors}");
    }
}

#[test]
fn defaults_of_variables_and_paths_of_nodes_are_accepted() {
    assert_eq!(
        errors("services: {web: {image: 'web:${TAG:-1}', command: $$HOME, volumes: ['/srv:/srv']}}"),
        ""
    );
}
