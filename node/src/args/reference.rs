//! Writes `docs/swarmd.md` from the daemon's flags.

use clap::{Arg, CommandFactory};
use expect_test::expect_file;

use super::Args;

const HEAD: &str = "\
# The daemon

Every flag of `swarmd`, written by `cargo xtask gen`. `swarmd --help` and `man swarmd` show the same.

The daemon runs as root on every node. It joins no cluster by itself: use [`swarmctl init` or `swarmctl join`](install.md#the-first-cluster).
Settings of the whole cluster are flags of [`swarmctl update`](commands.md#update).

With systemd, variables go into `/etc/default/swarmd`, and flags into `SWARMD_OPTIONS` there. A flag takes precedence over its variable.
`systemctl restart swarmd` applies a change; containers keep running.

```sh
SWARMD_DOCKER_SOCKET=/var/run/docker.sock
SWARMD_OPTIONS=--label zone=a --registry-mirror https://mirror.example.com
```

## Self-test

`sudo swarmd --self-test` starts a temporary cluster of two nodes and uses it: containers, `exec`, a health check, limits, a user namespace, a freeze,
a build, a published port, an encrypted overlay network, DNS, a snapshot and a backup. Its image is made of the `swarmd-shim` binary, so it needs no
registry. The output begins with facts about the host; include all of it in a bug report.

| Result | Meaning |
|---|---|
| `ok` | The feature worked. The line says what was observed |
| `FAILED` | The line has the cause. The remedy and the last warnings of the test's daemons follow. The exit code is 1 |
| `skipped` | A check that this one depends on did not pass |
| `not run` | The host lacks something optional, such as `mkfs.xfs` for snapshots on ext4. This does not change the exit code |

The test can run beside a daemon. It has its own cgroups and its own PID, mount and network namespaces, and no packet leaves them. It therefore
does not test the host's firewall, its resolver, or connections to other machines.

Its files are in `.swarmd-self-test.tmp` in the state directory, or in the nearest existing parent. They take up to 2.5 GB on a file system that needs a
[pool](snapshots.md#the-pool) for snapshots. `--state-dir`, `--shim` and `--selinux-enabled` are taken from the command line, else from `/etc/default/swarmd`.

Files and cgroups are removed at the end, also after Ctrl-C. After `kill -9` all processes end at once, and the next run removes the rest. Kernel modules and
the default AppArmor profile stay loaded; a profile that was loaded before is not replaced. The kernel logs one out-of-memory kill, from the check of the memory limit.

Each step may take 120 s. On a very slow machine, `SWARM_TEST_SLOWNESS=4` multiplies that by 4.

## Flags

| Flag | Description | Default | Variable |
|---|---|---|---|
";

/// Returns the row of a flag in the table.
fn row(arg: &Arg) -> String {
    let mut flag = format!("--{}", arg.get_long().unwrap());
    let mut help = arg.get_help().unwrap().to_string();
    if arg.get_action().takes_values() {
        flag = format!("{flag} {}", arg.get_value_names().unwrap().join(" "));
        let values: Vec<String> =
            arg.get_possible_values().iter().map(|value| code(value.get_name())).collect();
        if !values.is_empty() {
            help = format!("{help}: {}", values.join(", "));
        }
    }
    let default = arg.get_default_values().first().map(|value| code(&value.to_string_lossy()));
    let variable = arg.get_env().map(|name| code(&name.to_string_lossy()));
    let cells = [code(&flag), help, default.unwrap_or_default(), variable.unwrap_or_default()];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

#[test]
fn all_flags_are_documented() {
    let rows: String = Args::command().get_arguments().filter(|arg| !arg.is_hide_set()).map(row).collect();
    expect_file!["../../../docs/swarmd.md"].assert_eq(&format!("{HEAD}{rows}"));
}
