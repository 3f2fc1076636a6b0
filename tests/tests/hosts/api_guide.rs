//! Runs the Python program of `docs/api.md` on a machine outside the cluster.

use std::fs;

use swarm_tests::hosts::Hosts;

/// Returns the contents of the page's code blocks in a language.
fn blocks<'a>(page: &'a str, language: &'a str) -> impl Iterator<Item = &'a str> {
    page.split("```").skip(1).step_by(2).filter_map(move |block| block.strip_prefix(language))
}

#[test]
fn the_example_scales_a_service_through_a_follower() {
    let hosts = Hosts::patient(2, 0);
    let page = fs::read_to_string("../docs/api.md").unwrap();
    let (dir, protos) = (hosts.scratch().display(), std::path::absolute("../proto/proto").unwrap());
    fs::write(hosts.scratch().join("scale.py"), blocks(&page, "python").collect::<String>()).unwrap();
    // The page uses `grpc_tools`, whose Debian package is too old for optional fields.
    let generated = hosts.sh(
        "client",
        &format!(
            "cd {} && protoc --python_out={dir} --grpc_python_out={dir} \
             --plugin=protoc-gen-grpc_python=/usr/bin/grpc_python_plugin *.proto",
            protos.display()
        ),
    );
    assert_eq!(generated.code, 0, "{generated}");
    hosts.ok("m1", "service create -d --name web --update-monitor 100ms demo:1");
    hosts.until_running("m1", "web", 1);

    let follower = if hosts.until_leader("m1", "") == "m1" { "m2" } else { "m1" };
    let scale = |role: &str| {
        hosts.ok("m1", &format!("admin-cert {role} --role {role} --docker {dir}/{role}/certs"));
        let address = hosts.address(follower);
        hosts.sh("client", &format!("cd {dir}/{role} && /usr/bin/python3 ../scale.py {address} web 3"))
    };
    let denied = scale("viewer");
    assert_eq!((denied.code, denied.out.trim()), (1, "web 1/1"), "{denied}");
    assert!(denied.err.contains("PERMISSION_DENIED: "), "{denied}");

    let scaled = scale("operator");
    let shown: Vec<&str> = blocks(&page, "text\n").flat_map(|block| block.lines().skip(1)).collect();
    let printed: Vec<&str> = scaled.out.lines().map(str::trim_end).collect();
    assert_eq!((scaled.code, printed), (0, shown), "{scaled}");
    assert_eq!(hosts.running("m1", "web").len(), 3, "the program waits for the rollout");
    hosts.end();
}
