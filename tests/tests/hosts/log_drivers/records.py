"""Runs one program with each case of gelf and fluentd, and prints the records that arrive, without IDs and times.

Usage: records.py SOCKET IMAGE, in the network namespace of the daemon.
"""

import gzip
import hashlib
import json
import re
import socket
import sys
import threading
import time
import zlib

import docker
import msgpack

PROGRAM = r"""echo out; echo err >&2; echo; printf 'é "q" <\t\377\r\n'; seq 9900 | tr -d '\n'; echo; echo last"""
FIELDS = {"labels": "team,absent", "labels-regex": r"^com\.example", "env": "ZONE", "env-regex": "^_?APP"}
CASES = {
    "gelf-gzip": ("gelf", "udp", FIELDS),
    "gelf-zlib": ("gelf", "udp", {"gelf-compression-type": "zlib", "gelf-compression-level": "9"}),
    "gelf-none": ("gelf", "udp", {"gelf-compression-type": "none", "tag": "{{.ImageName}}/{{.Name}}/{{.ID}}"}),
    "gelf-tcp": ("gelf", "tcp", {"tag": '{{index .ContainerLabels "team"}} {{.ImageID}} {{.FullID}}'}),
    "fluentd-plain": ("fluentd", "tcp", FIELDS),
    "fluentd-ack": ("fluentd", "tcp", {"fluentd-request-ack": "true", "fluentd-sub-second-precision": "true", "tag": "d.{{.Name}}"}),
    "gelf-run": ("gelf", "tcp", {}),
    "fluentd-run": ("fluentd", "tcp", {}),
}


def gelf_udp(server, records):
    chunks = {}
    while True:
        data, framing = server.recv(65536), "whole"
        assert len(data) <= 1420
        if data[:2] == b"\x1e\x0f":
            parts = chunks.setdefault(data[2:10], {})
            parts[data[10]] = data[12:]
            if len(parts) < data[11]:
                continue
            data, framing = b"".join(parts[n] for n in range(len(parts))), "chunks"
        packing, unpack = {0x1F: ("gzip", gzip.decompress), 0x78: ("zlib", zlib.decompress)}.get(data[0], ("none", bytes))
        records.append({"wire": f"{packing}, {framing}", **json.loads(unpack(data))})


def gelf_tcp(server, records):
    stream, rest = server.accept()[0], b""
    while data := stream.recv(65536):
        *messages, rest = (rest + data).split(b"\0")
        records.extend(json.loads(message) for message in messages)


def fluentd_tcp(server, records):
    stream, unpacker = server.accept()[0], msgpack.Unpacker(unicode_errors="backslashreplace")
    while data := stream.recv(65536):
        unpacker.feed(data)
        for tag, at, record, options in unpacker:
            if "chunk" in options:
                stream.sendall(msgpack.packb({"ack": options["chunk"]}))
            is_exact = isinstance(at, msgpack.ExtType)
            seconds = int.from_bytes(at.data[:4], "big") if is_exact else at
            wire = f"{f'extension {at.code}' if is_exact else 'seconds'}, options {sorted(options)}"
            records.append({"wire": wire, "tag": tag, "timestamp": seconds, **record})


def start(api, image, name):
    driver, protocol, options = CASES[name]
    server = socket.socket(type=socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM)
    server.bind(("127.0.0.1", 0))
    if protocol == "tcp":
        server.listen()
    records = []
    threading.Thread(target=globals()[f"{driver}_{protocol}"], args=(server, records), daemon=True).start()
    options = {**options, f"{driver}-address": f"{protocol}://127.0.0.1:{server.getsockname()[1]}"}
    labels, env = {"team": "ops", "com.example.a": "b", "other": "x"}, ["ZONE=eu", "APP_A=1", "_APP_B=2", "KEY=secret"]
    if name.endswith("-run"):
        host = api.create_host_config(log_config={"type": driver, "config": options}, network_mode="none")
        api.start(api.create_container(image, ["sh", "-c", PROGRAM], name=name, host_config=host))
    else:
        container = {"Image": image, "Args": ["sh", "-c", PROGRAM], "Labels": labels, "Env": env}
        task = {"ContainerSpec": container, "RestartPolicy": {"Condition": "none"}, "LogDriver": {"Name": driver, "Options": options}}
        api.create_service({**task, "Placement": {"Constraints": ["node.role==manager"]}}, name=name)
    return records


def normalized(api, name, records):
    (container,) = (one for one in api.containers(all=True) if one["Names"][0].startswith(f"/{name}"))
    task = container["Labels"].get("com.docker.swarm.task.id", "no task")
    image = container["ImageID"].removeprefix("sha256:")
    ids = [(f"{name}.1.{task}", f"{name}.1.TASK"), (container["Id"], "ID"), (container["Id"][:12], "SHORT_ID")]
    # Docker 28 counts the prefix when it shortens an image ID. Later versions do not.
    ids += [(image, "IMAGE"), (image[:12], "SHORT_IMAGE"), (f"sha256:{image[:5]}", "SHORT_IMAGE")]
    first_id = next((record["partial_id"] for record in records if "partial_id" in record), None)
    for record in records:
        assert abs(record.pop("timestamp") - time.time()) < 600
        if record.get("host") == api.info()["Name"]:
            record["host"] = "HOST"
        if re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+Z", record.get("_created", "")):
            record["_created"] = "TIME"
        if first_id and record.get("partial_id") == first_id and re.fullmatch("[0-9a-f]{64}", first_id):
            record["partial_id"] = "PARTIAL_ID"
        for key, value in record.items():
            if isinstance(value, str) and len(value) > 1000:
                record[key] = f"{len(value)} characters, {hashlib.sha256(value.encode()).hexdigest()[:16]}"
            elif isinstance(value, str):
                for found, placeholder in ids:
                    record[key] = record[key].replace(found, placeholder)
    # The order of the two streams is not defined.
    return sorted(records, key=lambda record: record.get("level") == 3 or record.get("source") == "stderr")


def main():
    api = docker.APIClient(f"unix://{sys.argv[1]}", version="1.41")
    cases = {name: start(api, sys.argv[2], name) for name in CASES}
    deadline = time.monotonic() + 50
    for name, records in cases.items():
        while not {"err", "last"} <= {record.get("log", record.get("short_message")) for record in list(records)}:
            assert time.monotonic() < deadline, f"{name}: {records}"
            time.sleep(0.05)
        for record in normalized(api, name, records):
            print(name, json.dumps(record, sort_keys=True))


main()
