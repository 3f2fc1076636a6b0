//! The generated code is committed, so that building needs no generator. This test makes it anew
//! and compares; `cargo xtask gen` (which sets UPDATE_GENERATED=1) writes it.

#[test]
fn generated_code_is_up_to_date() {
    let root = std::env::current_dir().expect("the directory of the package");
    let files = ["control", "node", "dispatcher", "ca", "raft", "reach", "standalone", "store", "web"]
        .map(|f| format!("{f}.proto"));
    let descriptors = protox::compile(&files, [root.join("proto")]).expect("the .proto files compile");
    let out = tempfile::tempdir().expect("a temporary directory");
    tonic_prost_build::configure()
        .out_dir(out.path())
        .bytes(".")
        .btree_map(".")
        .extern_path(".swarm.v1.Networks", "crate::networks::Networks")
        .emit_rerun_if_changed(false)
        .compile_fds(descriptors)
        .expect("code is generated");
    let made = std::fs::read_to_string(out.path().join("swarm.v1.rs")).expect("generated file");
    let stamps = std::fs::read_to_string(root.join("src/gen/stamps.txt")).expect("the stamps so far");
    let stamps = crate::stamps::generate(&root.join("proto"), &crate::stamps::previous(), &stamps);
    for (name, made) in [("swarm.v1.rs", made), ("stamps.txt", stamps)] {
        let kept = root.join("src/gen").join(name);
        if std::env::var_os("UPDATE_GENERATED").is_some() {
            std::fs::write(&kept, &made).expect("write generated code");
        }
        let committed = std::fs::read_to_string(&kept).unwrap_or_default();
        assert!(made == committed, "src/gen/{name} is out of date: run `cargo xtask gen`");
    }
}
