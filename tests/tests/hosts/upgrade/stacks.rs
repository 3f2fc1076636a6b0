//! Clients of the previous release and of today deploy and roll back one stack in turn, before, during and after the upgrade.

use std::path::PathBuf;

use swarm_tests::hosts::{Hosts, until};

use super::{Programs, install, stop, with_previous_release};

struct Team {
    hosts: Hosts,
    old: PathBuf,
    new: PathBuf,
}

#[derive(Clone, Copy)]
enum Client {
    Old,
    New,
}

impl Team {
    fn choose(&mut self, client: Client) {
        self.hosts.use_swarmctl(if matches!(client, Client::Old) {
            self.old.clone()
        } else {
            self.new.clone()
        });
    }

    /// Deploys `web` in a version, which fails if it is `bad`, and another service that is pruned by the next deploy.
    fn deploy(&mut self, client: Client, version: &str, other: &str) {
        let text = format!(
            "x-server: &server
  image: demo:1
  command: [sh, -c, 'test $$V != bad && exec httpd -f -p 80']
  stop_signal: SIGKILL
  deploy: {{restart_policy: {{delay: 200ms}}, update_config: {{monitor: 300ms}}}}
services:
  web: {{<<: *server, environment: {{V: {version}}}}}
  {other}: {{<<: *server, environment: {{V: other}}}}
"
        );
        let file = self.hosts.scratch().join("compose.yaml");
        std::fs::write(&file, text).unwrap();
        self.choose(client);
        let output = self.hosts.ctl("m1", &format!("stack deploy --prune -c {} shop", file.display()));
        assert_eq!(output.code, i32::from(version == "bad"), "{output}");
    }

    #[track_caller]
    fn roll_back(&mut self, client: Client, version: &str, other: &str) {
        self.choose(client);
        let h = &self.hosts;
        h.ok("m1", "stack rollback shop");
        assert_eq!(h.ok("m1", "stack services --format {{.Name}} shop"), format!("shop_{other}\nshop_web\n"));
        let spec = h.inspect("m1", "service inspect shop_web")["Spec"].to_string();
        assert!(spec.contains(&format!("\"V={version}\"")), "{spec}");
        self.choose(Client::Old);
        self.hosts.refused("m1", "stack rollback shop", "already rolled back");
        self.choose(Client::New);
        let again = self.hosts.ctl("m1", "stack rollback shop");
        assert!(again.code == 0 && again.err.contains("already rolled back"), "{again}");
    }

    fn upgrade(&mut self, programs: &Programs, host: &str) {
        install(&programs.new, &programs.of(host));
        stop(&self.hosts, host);
        self.hosts.cluster.start(host).unwrap();
        self.choose(Client::New);
        let h = &self.hosts;
        until("the managers work", || {
            h.ctl(host, "update --task-history-limit 4").code == 0 && h.ctl("m1", "node ls").code == 0
        });
    }

    fn new_client(&mut self, words: &str) -> String {
        self.choose(Client::New);
        self.hosts.ok("m1", words)
    }
}

#[test]
fn clients_of_both_releases_undo_each_others_deploys() {
    use Client::{New, Old};
    with_previous_release(|programs| {
        ["m1", "w1"].iter().for_each(|host| install(&programs.old(), &programs.of(host)));
        let [old, new] = [programs.old(), programs.new.clone()].map(|programs| programs.join("swarmctl"));
        let mut team = Team { hosts: programs.hosts(1, old.clone()), old, new };
        team.hosts.ok("m1", "node promote w1");
        team.hosts.until_node("m1", "w1", "ManagerStatus", "Reachable");
        team.deploy(Old, "v1", "a");
        team.upgrade(&programs, "m1");
        team.deploy(New, "v2", "b");
        team.roll_back(Old, "v1", "a");

        team.upgrade(&programs, "w1");
        team.deploy(Old, "v3", "c");
        team.roll_back(New, "v1", "a");
        team.deploy(Old, "bad", "d");
        team.deploy(New, "v5", "e");
        assert_eq!(team.new_client("config ls -q"), "");
        team.roll_back(New, "v1", "a");

        team.deploy(New, "v6", "f");
        team.roll_back(Old, "v1", "a");
        team.deploy(Old, "v7", "g");
        team.deploy(Old, "v8", "h");
        team.roll_back(New, "v7", "g");
        let history = team.new_client("stack history --format {{.Deploy}}{{.State}}{{.Changes}} shop");
        let first = "1succeeded~a ~web\n2undone~b ~web -a\n3undone~c ~web -a\n4undone~d ~web -a\n";
        let last = "5undone~e ~web -d\n6undone~f ~web -a\n7succeeded~g ~web -a\n8undone~h ~web -g\n";
        assert_eq!(history, [first, last].concat());
        team.choose(Old);
        team.hosts.ok("m1", "stack rm shop");
        team.choose(New);
        team.hosts.refused("m1", "stack history shop", "nothing found");
        team.hosts.end();
    });
}
