//! Follows the guides of `docs`. Each test sets up what its page assumes, types every command, and checks the promised result.
//!
//! External servers are replaced by stand-ins on the test's own hosts. Commands that cannot run are passed to `only_parse`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use swarm_tests::acme::AcmeServer;
use swarm_tests::hosts::{Hosts, PATIENCE, until};

use crate::network_update::address;
use crate::reader::{Guide, Reader};

const NGINX: (&str, &str) = ("plain", "nginx:1");
const BUSYBOX: (&str, &str) = ("plain", "busybox:1");
const POSTGRES: (&str, &str) = ("postgres", "postgres:17");

/// Account and server of the backup target in the pages.
const STORAGE: &str = "backup@storage.example.com";

const SHOP: &str = "
services:
  web:
    image: nginx:1
    environment: {RELEASE: NUMBER}
    deploy: {update_config: {monitor: 100ms}}
";

/// Returns a cluster of m1 and these workers.
fn cluster(workers: usize, images: &[(&str, &str)]) -> Reader {
    let reader = Reader::new(Hosts::bare(1, workers), images);
    reader.hosts.cluster.form(Instant::now(), &mut |_| {}).unwrap();
    reader.hosts.ok("m1", "update --dispatcher-heartbeat 5s");
    reader
}

fn copy(reader: &Reader, file: &str, from: &str, to: &str) {
    fs::copy(reader.home(from).join(file), reader.home(to).join(file)).unwrap();
}

/// Starts an SFTP server outside the cluster, with a key `id_ed25519` on m1. Returns the replacement for [`STORAGE`].
pub(crate) fn start_storage(reader: &Reader) -> String {
    reader.ok("m1", "ssh-keygen -q -t ed25519 -N '' -f id_ed25519");
    copy(reader, "id_ed25519.pub", "m1", "client");
    reader.ok("client", "mkdir .ssh && mv id_ed25519.pub .ssh/authorized_keys");
    reader.start_sshd("client");
    format!("root@{}", address(&reader.hosts, "client"))
}

/// Does what `production.md` describes under "Set up backups", and returns the replacement for [`STORAGE`].
fn set_backup_target(reader: &Reader) -> String {
    let storage = start_storage(reader);
    reader.ok("m1", &format!("swarmctl backup target set --ssh-key id_ed25519 sftp://{storage}/srv/cluster"));
    reader.ok("m1", "swarmctl backup key -q > backup.key");
    storage
}

/// Starts an SMTP server outside the cluster. Returns its URL and the recipients of the mails that it accepts.
fn start_mail_server(hosts: &Hosts) -> (String, Receiver<String>) {
    let listener = hosts.inside("client").run(|| TcpListener::bind((address(hosts, "client"), 0)).unwrap());
    let url = format!("smtp://{}", listener.local_addr().unwrap());
    let (sender, recipients) = channel();
    let session = move |mut stream: &std::net::TcpStream| {
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        stream.write_all(b"220 ready\r\n")?;
        while let Some(line) = lines.next() {
            if let Some(recipient) = line.strip_prefix("RCPT TO:") {
                sender.send(recipient.to_owned()).ok();
            } else if line == "DATA" {
                stream.write_all(b"354 continue\r\n")?;
                lines.find(|line| line == ".");
            }
            stream.write_all(b"250 ok\r\n")?;
        }
        std::io::Result::Ok(())
    };
    std::thread::spawn(move || {
        listener.incoming().map_while(Result::ok).for_each(|stream| drop(session(&stream)))
    });
    (url, recipients)
}

fn sql(reader: &Reader, host: &str, database: &str, statement: &str) -> String {
    reader.ok(host, &format!("swarmctl exec db psql -U postgres {database} -c \"{statement}\""))
}

/// Waits until the service `db` runs, and returns its node and the rows of its table.
fn database(reader: &Reader, host: &str) -> (String, String) {
    let task = reader.hosts.until_running(host, "db", 1).remove(0);
    (task.node, sql(reader, host, "postgres", "select body from notes"))
}

/// Makes w1 the only node that accepts new tasks while `work` runs.
fn on_w1(reader: &mut Reader, others: &[&str], work: impl FnOnce(&mut Reader)) {
    let set = |reader: &Reader, availability: &str| {
        for node in others {
            reader.hosts.ok("m1", &format!("node update --availability {availability} {node}"));
        }
    };
    set(reader, "pause");
    work(reader);
    set(reader, "active");
}

#[test]
fn going_to_production_and_upgrading() {
    let mut reader = cluster(2, &[]);
    reader.hosts.ok("m1", "volume create db-data");
    let (mail_server, recipients) = start_mail_server(&reader.hosts);
    let mut guide = Guide::page("production.md");
    guide.replace(STORAGE, &start_storage(&reader));
    guide.replace("smtp://USER:PASSWORD@mail.example.com:587", &mail_server);
    let floating = crate::floating::in_subnet(&reader.hosts, 250).to_string();
    for mut guide in [guide, Guide::page("floating-addresses.md")] {
        guide.replace("192.0.2.50", &floating);
        reader.follow(guide);
    }
    assert_eq!(recipients.recv_timeout(PATIENCE).unwrap(), "<ops@example.com>");

    let mut guide = Guide::page("upgrading.md");
    let reason = "it needs packages, which take minutes to build (`ssh::machines_are_upgraded`)";
    reader.only_parse(&mut guide, "swarmctl upgrade --dry-run dist/", reason);
    reader.only_parse(&mut guide, "swarmctl upgrade dist/", reason);
    reader.follow(guide);
    reader.hosts.end();
}

#[test]
fn rotating_a_secret_and_deploying_from_ci() {
    let mut reader = cluster(0, &[NGINX]);
    reader.follow(Guide::page("secrets.md"));

    fs::write(reader.home("m1").join("shop.yaml"), SHOP.replace("NUMBER", "1")).unwrap();
    fs::write(reader.home("client").join("shop.yaml"), SHOP.replace("NUMBER", "2")).unwrap();
    reader.ok("m1", "swarmctl stack deploy -c shop.yaml shop");
    let mut guide = Guide::page("ci.md");
    reader.follow_until(&mut guide, "swarmctl context import");
    copy(&reader, "ci.pem", "m1", "client");
    reader.follow_until(&mut guide, "swarmctl admin-cert --revoke");
    assert!(reader.hosts.ok("m1", "exec shop_web env").contains("RELEASE=2"));
    let list = "swarmctl --context prod service ls --format '{{.Name}}'";
    assert_eq!(reader.ok("client", list), "shop_web\n", "`web` is in no stack");
    reader.follow(guide);
    let output = reader.shell("client", list);
    assert!(output.code != 0 && output.out.contains("revoked"), "{output}");
    reader.hosts.end();
}

#[test]
fn getting_a_certificate_from_a_public_ca() {
    let mut reader = cluster(0, &[NGINX]);
    let node = address(&reader.hosts, "m1");
    // Stands for the DNS record. Test hosts share an `/etc/hosts` that is not this machine's.
    reader.ok("m1", &format!("echo '{node} app.example.com' >> /etc/hosts"));
    let mut guide = Guide::section("domains.md", "Domains and HTTPS");
    guide.replace("192.0.2.1", &node.to_string());
    reader.follow(guide);

    let ca = reader.hosts.inside("m1").run(|| AcmeServer::start([127, 0, 0, 1].into()));
    ca.behave(|behaviour| behaviour.verifies_at = Some((node, 80).into()));
    let roots = reader.hosts.scratch().join("roots.pem");
    fs::write(&roots, &ca.roots_pem).unwrap();
    let mut guide = Guide::section("domains.md", "A public authority");
    guide.replace("letsencrypt", &format!("{} --ca {}", ca.directory, roots.display()));
    guide.replace("Let's Encrypt", "swarm-ca");
    reader.follow(guide);
    let request = format!("curl -fsS -m 5 --cacert {} https://app.example.com", roots.display());
    until("a client that trusts only this CA is served", || reader.shell("client", &request).code == 0);
    reader.hosts.end();
}

#[test]
fn restoring_a_database_and_draining_its_node() {
    let mut reader = cluster(2, &[POSTGRES, BUSYBOX]);
    set_backup_target(&reader);
    let mut guide = Guide::page("databases.md");
    on_w1(&mut reader, &["m1", "w2"], |reader| reader.follow_until(&mut guide, "swarmctl volume backup"));
    sql(&reader, "m1", "postgres", "create table notes (body text)");
    sql(&reader, "m1", "postgres", "insert into notes values ('yesterday')");
    reader.follow_until(&mut guide, "swarmctl volume history");
    // A time between the backup and a later snapshot stands for 24 hours ago.
    let now = || reader.ok("m1", "date -u +%FT%TZ").trim().to_owned();
    let yesterday = reader.ok("m1", "date -u -d '1 second' +%FT%TZ").trim().to_owned();
    until("that time has passed", || now() > yesterday);
    guide.replace("24h", &yesterday);
    sql(&reader, "m1", "postgres", "insert into notes values ('today')");
    reader.hosts.ok("m1", "volume snapshot db-data");
    reader.follow_until(&mut guide, "swarmctl volume update --dump");
    assert_eq!(database(&reader, "m1"), ("w1".into(), "yesterday\n".into()));
    reader.follow(guide);
    assert_eq!(sql(&reader, "m1", "restored", "select body from notes"), "yesterday\n");

    reader.hosts.ok("m1", "service create -d --name web --mode global busybox:1");
    reader.hosts.until_running("m1", "web", 3);
    let mut guide = Guide::section("operations.md", "Drain a node for maintenance");
    reader.follow_until(&mut guide, "swarmctl node update --availability active");
    until("no task runs on w1", || reader.hosts.live_containers("w1").is_empty());
    reader.hosts.expect_log(&["node is down"]);
    reader.hosts.cluster.kill("w1").unwrap();
    assert_eq!(database(&reader, "m1"), ("w2".into(), "yesterday\n".into()));
    reader.hosts.cluster.start("w1").unwrap();
    reader.follow(guide);
    reader.hosts.until_running("m1", "web", 3);
    reader.hosts.end();
}

#[test]
fn recovering_from_outages() {
    let mut reader = Reader::new(Hosts::bare(4, 2), &[POSTGRES]);
    reader.hosts.expect_log(&["node is down", "this node was removed", "continues with this manager only"]);
    let join = |hosts: &Hosts, host: &str, role: &str| {
        hosts.ok(host, &format!("join --token {} {}", hosts.token("m1", role), hosts.address("m1")));
        hosts.until_node("m1", host, "Status", "Ready");
    };
    reader.hosts.init("m1", "");
    join(&reader.hosts, "w1", "worker");
    on_w1(&mut reader, &["m1"], |reader| {
        reader.ok("m1", "printf secret | swarmctl secret create db-password -");
        let flags = "--mount source=db-data,target=/var/lib/postgresql/data --secret db-password \
                     -e POSTGRES_PASSWORD_FILE=/run/secrets/db-password --health-cmd pg_isready \
                     --health-start-period 1m --health-start-interval 1s";
        reader.hosts.ok("m1", &format!("service create -d --name db {flags} postgres:17"));
        reader.hosts.until_running("m1", "db", 1);
    });
    sql(&reader, "m1", "postgres", "create table notes (body text)");
    sql(&reader, "m1", "postgres", "insert into notes values ('saved')");
    let mut guide = Guide::page("recovery.md");
    guide.replace_host("new", "m4");
    let reason = "it needs a sole manager whose address has changed";
    reader.only_parse(&mut guide, "swarmctl init --force-new-cluster --advertise-addr 192.0.2.77", reason);
    // Setting the target triggers the first cluster backup, and the next one is 12 hours away.
    guide.replace(STORAGE, &set_backup_target(&reader));
    reader.hosts.ok("m1", "volume backup db-data");
    until("the target has the cluster backup", || {
        fs::read_to_string(reader.hosts.cluster.log("m1")).unwrap().contains("cluster backup copied")
    });

    // Lost node.
    reader.hosts.cluster.kill("w1").unwrap();
    reader.hosts.until_node("m1", "w1", "Status", "Down");
    reader.follow_until(&mut guide, "swarmctl --stale");
    assert_eq!(database(&reader, "m1"), ("m1".into(), "saved\n".into()));

    // Lost quorum.
    reader.hosts.cluster.start("w1").unwrap();
    reader.hosts.ok("w1", "leave --force");
    for (host, role) in [("w1", "worker"), ("w2", "worker"), ("m2", "manager"), ("m3", "manager")] {
        join(&reader.hosts, host, role);
    }
    for host in ["m2", "m3"] {
        reader.hosts.until_node("m1", host, "ManagerStatus", "Reachable");
    }
    ["m2", "m3"].iter().for_each(|host| reader.hosts.cluster.kill(host).unwrap());
    reader.follow_until(&mut guide, "swarmctl node rm m2 m3");
    ["m2", "m3"].iter().for_each(|host| reader.hosts.until_node("m1", host, "Status", "Down"));
    ["m1", "w1", "w2"].iter().for_each(|host| reader.hosts.until_node("m1", host, "Status", "Ready"));
    reader.follow_until(&mut guide, "swarmctl init --restore");
    assert_eq!(database(&reader, "m1"), ("m1".into(), "saved\n".into()));

    // Lost cluster.
    ["m1", "w1", "w2"].iter().for_each(|host| reader.hosts.cluster.kill(host).unwrap());
    ["id_ed25519", "backup.key"].iter().for_each(|file| copy(&reader, file, "m1", "m4"));
    reader.follow(guide);
    assert_eq!(reader.hosts.ok("m4", "service ls --format {{.Name}}"), "db\n");
    reader.hosts.end();
}
