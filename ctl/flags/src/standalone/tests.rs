use clap::Parser;
use serde_json::json;

use super::*;

#[derive(Parser)]
#[command(disable_help_flag = true)]
struct Line {
    #[command(flatten)]
    flags: StandaloneFlags,
}

fn body(line: &str) -> Result<Value, String> {
    let words = super::super::words::split(line).unwrap();
    let line = Line::try_parse_from(std::iter::once("run".to_owned()).chain(words));
    let files =
        Files { labels: vec![("labels".into(), "# comment\n\nfrom=file\n".into())], ..Files::default() };
    let attached = Attached { stdin: false, stdout: true, stderr: true };
    line.map_err(|e| e.to_string())?.flags.body("demo:1", &["sleep".into()], &files, &|_| None, attached)
}

/// Request with a value of each flag.
const EVERY_FLAG: &str = r#"{
    "Image": "demo:1", "Cmd": ["sleep"], "Entrypoint": ["sh"], "Env": ["A=1"], "Labels": {"from": "file", "l": "1"},
    "WorkingDir": "/w", "User": "1:2", "Hostname": "box", "Domainname": "example.com", "MacAddress": "02:42:ac:11:00:99",
    "StopSignal": "SIGINT", "StopTimeout": 3, "AttachStdout": true, "AttachStderr": true, "OpenStdin": true, "Tty": true,
    "Healthcheck": {"Test": ["CMD-SHELL", "true"]}, "Volumes": {"/scratch": {}},
    "ExposedPorts": {"70/tcp": {}, "71/tcp": {}, "80/tcp": {}, "53/udp": {}, "90/tcp": {}},
    "NetworkingConfig": {"EndpointsConfig": {
        "front": {
            "IPAMConfig": {"IPv4Address": "10.1.0.5", "IPv6Address": "fd00::5"}, "GwPriority": 2, "Aliases": ["web"],
            "DriverOpts": {"a": "b"}
        },
        "back": {}
    }},
    "HostConfig": {
        "Binds": ["/srv:/srv:ro", "data:/data", "/var/run/docker.sock:/var/run/docker.sock"],
        "Mounts": [{"Type": "tmpfs", "Target": "/t"}],
        "Tmpfs": {"/run": "exec"}, "VolumesFrom": ["other"], "VolumeDriver": "local", "ReadonlyRootfs": true,
        "NetworkMode": "front", "PublishAllPorts": true, "Links": ["db:sql"], "ExtraHosts": ["gate:host-gateway"],
        "PortBindings": {
            "80/tcp": [{"HostIp": "", "HostPort": "8080"}], "53/udp": [{"HostIp": "127.0.0.1", "HostPort": ""}],
            "90/tcp": [{"HostIp": "", "HostPort": "9000-9010"}]
        },
        "Dns": ["9.9.9.9"], "DnsSearch": ["a.b"], "DnsOptions": ["ndots:2"],
        "Privileged": true, "CapAdd": ["CAP_NET_ADMIN"], "CapDrop": ["ALL"], "SecurityOpt": ["no-new-privileges"],
        "MaskedPaths": [], "ReadonlyPaths": [],
        "Devices": [{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rwm"}],
        "DeviceCgroupRules": ["c 1:3 rwm"], "DeviceRequests": [
            {"Driver": "", "Count": -1, "DeviceIDs": null, "Capabilities": [["gpu"]], "Options": {}},
            {"Driver": "cdi", "Count": 0, "DeviceIDs": ["v.com/net=a", "v.com/net=b"], "Capabilities": null, "Options": null}
        ],
        "PidMode": "host", "IpcMode": "none", "UTSMode": "host", "UsernsMode": "host", "CgroupnsMode": "host",
        "CgroupParent": "/x", "Isolation": "default", "Runtime": "runc",
        "NanoCpus": 1500000000, "CpuShares": 512, "CpuPeriod": 1000, "CpuQuota": 500, "CpuRealtimePeriod": 9,
        "CpuRealtimeRuntime": 8, "CpusetCpus": "0", "CpusetMems": "0", "Memory": 67108864,
        "MemoryReservation": 33554432, "MemorySwap": -1, "PidsLimit": 100, "BlkioWeight": 300,
        "BlkioWeightDevice": [{"Path": "/dev/sda", "Weight": 200}],
        "BlkioDeviceReadBps": [{"Path": "/dev/sda", "Rate": 1048576}],
        "BlkioDeviceWriteBps": [{"Path": "/dev/sda", "Rate": 2097152}],
        "BlkioDeviceReadIOps": [{"Path": "/dev/sda", "Rate": 3}],
        "BlkioDeviceWriteIOps": [{"Path": "/dev/sda", "Rate": 4}],
        "MemorySwappiness": 5, "KernelMemory": 9437184, "OomKillDisable": true, "OomScoreAdj": -5, "ShmSize": 1048576,
        "Ulimits": [{"Name": "nofile", "Soft": 5, "Hard": -1}], "Sysctls": {"a.b": "1"}, "StorageOpt": {"size": "1g"},
        "Init": true, "GroupAdd": ["wheel"], "Annotations": {"n": "2"},
        "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3},
        "LogConfig": {"Type": "local", "Config": {"max-size": "1m"}}
    }
}"#;

#[test]
fn every_flag_reaches_the_request() {
    let text = "-e A=1 -l l=1 --annotation n=2 --entrypoint sh -w /w -u 1:2 --group-add wheel -h box --domainname example.com \
        -it --init --restart on-failure:3 --stop-signal SIGINT --stop-timeout 3 --log-driver local --log-opt max-size=1m \
        --health-cmd true --no-healthcheck=false -v /srv:/srv:ro -v data:/data -v /scratch --mount type=tmpfs,target=/t \
        --tmpfs /run:exec --volumes-from other --volume-driver local --read-only --use-api-socket \
        --network name=front,alias=web,ip=10.1.0.5,driver-opt=a=b,gw-priority=2 --network back --ip6 fd00::5 \
        --mac-address 02:42:ac:11:00:99 --link db:sql -p 8080:80 -p 127.0.0.1::53/udp -p 9000-9010:90 -P --expose 70-71 \
        --add-host gate:host-gateway --dns 9.9.9.9 --dns-search a.b --dns-option ndots:2 --cpus 1.5 -c 512 --cpu-period 1000 \
        --cpu-quota 500 --cpu-rt-period 9 --cpu-rt-runtime 8 --cpuset-cpus 0 --cpuset-mems 0 -m 64m --memory-reservation 32m \
        --memory-swap -1 --pids-limit 100 --blkio-weight 300 --blkio-weight-device /dev/sda:200 --device-read-bps /dev/sda:1m \
        --device-write-bps /dev/sda:2m --device-read-iops /dev/sda:3 --device-write-iops /dev/sda:4 --memory-swappiness 5 \
        --kernel-memory 9m --oom-kill-disable --oom-score-adj -5 --shm-size 1m --ulimit nofile=5:-1 --sysctl a.b=1 \
        --storage-opt size=1g --privileged --cap-add net_admin \
        --cap-drop all --security-opt no-new-privileges --security-opt systempaths=unconfined --device /dev/fuse \
        --device v.com/net=a --device v.com/net=b \
        --device-cgroup-rule 'c 1:3 rwm' --gpus all --pid host --ipc none --uts host --userns host --cgroupns host \
        --cgroup-parent /x --isolation default --runtime runc";
    let expected: Value = serde_json::from_str(EVERY_FLAG).unwrap();
    assert_eq!(body(text).unwrap(), expected);
}

#[test]
fn a_plain_container_leaves_all_to_the_daemon() {
    let plain = json!({
        "Image": "demo:1", "HostConfig": {"NetworkMode": "default"}, "Labels": {"from": "file"}, "Cmd": ["sleep"],
        "AttachStdout": true, "AttachStderr": true,
    });
    assert_eq!(body("").unwrap(), plain);
}

#[test]
fn a_folder_of_the_client_has_its_whole_path() {
    let here = std::env::current_dir().unwrap();
    let sent = body("-v ./data:/data").unwrap();
    assert_eq!(sent["HostConfig"]["Binds"], json!([format!("{}/data:/data", here.display())]));
}

#[test]
fn refusals() {
    for (line, part) in [
        ("--rm --restart always", "--restart and --rm"),
        ("--restart no:3", "on-failure"),
        ("--restart sometimes", "unless-stopped"),
        ("-v data", "absolute path"),
        ("-v :/data", "the source before `:` is empty"),
        ("--network host --network front", "cannot be combined"),
        ("--network a --network a", "multiple times"),
        ("--network name=a,ip=x", "not an IP address"),
        ("--network name=a,ip=1.1.1.1 --ip 1.1.1.2", "also in --network"),
        ("--network name=a,color=red", "invalid field key"),
        ("--memory-swap lots", "not a size"),
        ("--device-read-bps sda:1m", "/dev/DISK"),
        ("--security-opt seccomp=x", "not JSON"),
        ("--expose http", "containerPort"),
        ("--ip fd00::1", "--ip"),
        ("--io-maxiops 4", "for Windows"),
    ] {
        let refused = body(line).unwrap_err();
        assert!(refused.contains(part), "{line}: {refused}");
    }
}
