#!/usr/bin/env bash
# Records what the programs of a release store, answer, print and take: `record.sh PROGRAMS FOLDER [deploys]`, as root, on x86-64.
# PROGRAMS holds its swarmctl, swarmd and swarmd-shim; FOLDER is made, and committed. Needs curl and gcc.
#
#   recorded.tar.gz  m1/, w1/   the state folders of a manager and a worker after a power loss, without containers
#                    answers/   what the manager answered last: METHOD, or METHOD.VALUE of the one field that it was sent
#                    config/    what swarmctl keeps: a context with a certificate for control from afar
#   printed.txt      what swarmctl printed of these answers
#   commands.txt     every command of both programs with its arguments and flags
#
# Beside them, proto/ is a copy of the release's proto/proto. With `deploys`, it only writes deploys.tar.gz: a second
# recording, which also has unfinished and undone deploys, and settings whose loss would open something.
#
# The cluster is gone, and so is all that its keys opened. Its nodes have loopback addresses: a test can be them anywhere.
set -euo pipefail
programs=$(realpath "$1") out=$(realpath -m "$2") kind=${3-recorded}
cluster=rec$((RANDOM % 10000)) scratch=$(mktemp -d)
record=$scratch/record
export PATH=$programs:$PATH SWARM_BIN_DIR=$programs SWARM_DEV_ROOT=$scratch SWARM_CONFIG_DIR=$scratch/config
trap 'swarmctl dev down --name $cluster >/dev/null; rm -rf "$scratch"' EXIT
mkdir -p "$out" "$record"/{m1,w1,answers,config}
declare -A addr=([m1]=127.80.0.11 [w1]=127.80.0.101)

at() { local host=$1; shift; swarmctl --host "unix:///run/swarm-dev/$cluster/$host.sock" "$@"; }
on() { local host=$1; shift; swarmctl dev exec --name "$cluster" "$host" -- "$@"; }

# Waits until this prints something.
await() { for _ in $(seq 600); do [ -z "$("$@")" ] || return 0; sleep 0.1; done; echo "not within a minute: $*" >&2; exit 1; }

# A cluster whose nodes reach each other at loopback addresses.
form() {
    swarmctl dev up --name "$cluster" --managers 1 --workers 1
    at w1 leave
    at m1 leave --force
    for host in m1 w1; do
        on "$host" sh -ec "sysctl -qw net.ipv4.conf.all.route_localnet=1 net.ipv4.conf.eth0.route_localnet=1
            ip route del local 127.0.0.0/8 dev lo table local; ip route add local 127.0.0.0/24 dev lo table local
            ip address add ${addr[$host]}/24 dev eth0"
    done
    at m1 init --advertise-addr "${addr[m1]}" --listen-addr "${addr[m1]}:2377" --snapshot-interval 25
    at w1 join --token "$(at m1 join-token -q worker)" --advertise-addr "${addr[w1]}" \
        --listen-addr "${addr[w1]}:2377" "${addr[m1]}:2377"
}

# An image of a few hundred bytes: its program ends with 3 if it has one argument, else it waits for ever.
image() {
    gcc -static -nostdlib -Wl,--build-id=none -Wl,-z,noseparate-code -s -x assembler -o "$scratch/program" - <<'END'
.globl _start
_start: cmpq $2, (%rsp)
        je end
wait:   movl $34, %eax
        syscall
        jmp wait
end:    movl $60, %eax
        movl $3, %edi
        syscall
END
    swarmctl dev image --busybox "$scratch/program" "$scratch/demo.tar"
    at m1 image load -q -i "$scratch/demo.tar"
}

# Something of every kind that the release knows.
fill() {
    at m1 network create front
    at m1 network create --subnet 10.9.0.0/24 --ip-range 10.9.0.128/25 --ipv6 --attachable --label tier=back \
        --opt encrypted=false back
    at m1 network create --internal unused
    at m1 node update --label-add zone=a --label-add weight=3 w1
    at m1 service create -d --name web --replicas 3 --network front --network name=back,alias=www \
        -p 8080:80 -p 53:53/udp --env COLOUR=red --env SLOT='{{.Task.Slot}}' \
        --label team=a --container-label part=web --constraint node.labels.zone==a --hostname 'web-{{.Task.Slot}}' \
        --mount type=tmpfs,target=/cache --mount type=bind,source=/tmp,target=/host,readonly \
        --limit-cpu 0.5 --limit-memory 64m --limit-pids 50 --reserve-cpu 0.01 --reserve-memory 8m \
        --restart-condition on-failure --restart-delay 1s --restart-max-attempts 4 --restart-window 1m \
        --update-parallelism 3 --update-delay 10ms --update-monitor 100ms --update-failure-action rollback \
        --update-max-failure-ratio 0.25 --stop-signal SIGINT --stop-grace-period 100ms --user nobody --workdir /tmp \
        --read-only --endpoint-balance sticky --endpoint-weight node.labels.weight demo:1 httpd -f -p 80
    at m1 service create -d --name agent --mode global --stop-grace-period 100ms --network host demo:1 sleep 1 2
    at m1 service create -d --name names --endpoint-mode dnsrr --network back --stop-grace-period 100ms \
        -p target=9053,published=9053,mode=host demo:1 sleep 1 2
    at m1 service create -d --name once --restart-condition none demo:1 false now
    at m1 service create -d --name waiting --constraint node.labels.zone==nowhere demo:1 sleep 1 2
    for service in web=3/3 agent=2/2 names=1/1; do await running $service; done
    # What was before stays known: the spec, and the tasks.
    at m1 service update -d --env-add COLOUR=blue web
    await updated web
    at m1 join-token -q --rotate worker
}

# Secrets, configs, volumes and stacks. The content of a secret is in no answer.
fill_data() {
    printf geheim | at m1 secret create --label use=test pw -
    printf 'colour = red\n' | at m1 config create settings -
    printf 'colour = blue\n' | at m1 config update settings -
    at m1 volume create --label use=test data
    at m1 service create -d --name db --secret source=pw,target=password,mode=0400 --config source=settings,target=/etc/settings \
        --mount type=volume,source=data,target=/data --stop-grace-period 100ms demo:1 sleep 1 2
    cat >"$scratch/shop.yaml" <<'END'
services:
  front:
    image: demo:1
    command: sleep 1 2
    stop_grace_period: 100ms
    networks: [shop]
    ports: ["8090:80"]
    environment: {COLOUR: red}
    deploy: {replicas: 2, labels: {part: front}}
    volumes: ["things:/things"]
networks: {shop: {}}
volumes: {things: {}}
END
    at m1 stack deploy -d -c "$scratch/shop.yaml" shop
    for service in db=1/1 shop_front=2/2; do await running $service; done
}

# Domains, backups and receivers of alerts.
fill_domains() {
    at m1 service create -d --name site --domain app.example.test --domain example.test/api:9000 --network front \
        --stop-grace-period 100ms demo:1 sleep 1 2
    at m1 backup target set "$scratch/saved"
    at m1 volume update --backup daily --keep 7d,4w data
    at m1 alert send-to --name ops --as json "https://${addr[m1]}/alerts"
    await running site=1/1
    # The answers and the output are recorded one after the other, so nothing may change in between.
    await settled site
}

# deploy STACK [FLAG...]: deploys the services in the input, which may use `*server`.
deploy() {
    local stack=$1; shift
    {
        echo 'x-server: &server {image: "demo:1", command: sleep 1 2, stop_grace_period: 100ms,'
        echo '  deploy: {restart_policy: {delay: 1h}, update_config: {monitor: 1s}}}'
        cat
    } >"$scratch/$stack.yaml"
    at m1 stack deploy --resolve-image never -c "$scratch/$stack.yaml" "$@" "$stack"
}

fails() { ! "$@"; }

fill_deploys() {
    at m1 update --user-namespaces=off
    at m1 service create --name restricted -p published=8443,target=80,from=192.0.2.0/24 --stop-grace-period 100ms \
        demo:1 sleep 1 2
    printf geheim >"$scratch/token"
    deploy pruned <<'END'
services:
  web: {<<: *server, environment: {V: a}}
  cron: {<<: *server, networks: [jobs], secrets: [token]}
networks: {jobs: {}}
secrets: {token: {file: ./token}}
END
    deploy pruned --prune <<<'services: {web: {<<: *server, environment: {V: b}}}'
    deploy undone <<<'services: {web: {<<: *server}}'
    deploy undone <<<'services: {web: {<<: *server}, added: {<<: *server}}'
    at m1 stack rollback undone
    deploy step <<<'services: {web: {<<: *server, environment: {V: a}}}'
    fails deploy step <<<'services: {web: {<<: *server, environment: {V: b}, x-pre_deploy: {command: false now}}}'
    deploy held <<<'services: {db: {<<: *server}, api: {<<: *server, environment: {V: a}, depends_on: [db]}}'
    fails deploy held <<<'services: {db: {<<: *server, command: false now}, api: {<<: *server, environment: {V: b}, depends_on: [db]}}'
    at m1 service create --name slow --replicas 3 -e V=a --update-delay 1h --update-monitor 100ms --stop-grace-period 100ms \
        demo:1 sleep 1 2
    at m1 service update -d --env-add V=b slow
    # Nothing shows that the other stacks are at rest.
    sleep 15
}

# Prints something when so many tasks of a service run: `running NAME=RUNNING/WANTED`.
running() { at m1 service ls --format '{{.Name}}={{.Replicas}}' | grep -x "$1" || true; }

settled() { at m1 service inspect --format '{{.Rollout.State}}' "$1" | grep -v in_progress || true; }

updated() { at m1 service inspect --format '{{.UpdateStatus.State}}' "$1" | grep completed || true; }

# ask SERVICE METHOD [FIELD VALUE]: calls the manager with nothing, or with one field of text; keeps what it answers.
ask() {
    local field=${3-} value=${4-} length=0 message=
    [ -z "$field" ] || length=$((${#value} + 2)) message=$(printf '\\x%02x\\x%02x%s' $((field << 3 | 2)) ${#value} "$value")
    send "$1" "$2" "${value:+.$value}" $length "$message"
}

# send SERVICE METHOD SUFFIX LENGTH MESSAGE: keeps the answer as METHODSUFFIX.
send() {
    printf "\\0\\0\\0\\0\\x$(printf %02x "$4")$5" >"$scratch/request"
    curl -sS --fail --http2-prior-knowledge --unix-socket "/run/swarm-dev/$cluster/m1.sock" \
        -H 'content-type: application/grpc' -H 'te: trailers' --data-binary "@$scratch/request" \
        -o "$record/answers/$2$3" "http://swarmd/swarm.v1.$1/$2"
}

# ask_config METHOD [REFERENCE]: the same for configs, which have a 1 in the first field. Secrets have none.
ask_config() {
    local reference=${2-} message='\x08\x01'
    [ -z "$reference" ] || message+=$(printf '\\x12\\x%02x%s' ${#reference} "$reference")
    local length=$((2 + (${#reference} ? ${#reference} + 2 : 0)))
    send Control "$1" ".config${reference:+.$reference}" $length "$message"
}

answers_data() {
    local name
    ask Control ListData
    ask Control GetData 2 pw
    ask_config ListData
    ask_config GetData settings
    ask Control ListVolumes
    for name in data shop_things; do ask Control GetVolume 1 $name; done
}

answers_domains() {
    local method
    for method in ListDomains ListAlerts GetBackupTarget; do ask Control $method; done
    [ "$kind" = deploys ] || ask Control ListStacks
}

answers() {
    local name id
    for method in GetCluster GetJoinTokens ListNodes ListServices ListNetworks ListTasks ListImages; do ask Control $method; done
    ask LocalNode Info
    ask LocalNode ListOwnImages
    while read -r id name; do
        for ref in "$id" "$name"; do ask Control GetNode 1 "$ref"; done
        ask Control ListTasks 2 "$id"
    done < <(at m1 node ls --format '{{.ID}} {{.Hostname}}')
    while read -r name; do
        id=$(at m1 service inspect --format '{{.ID}}' "$name")
        for ref in "$id" "$name"; do ask Control GetService 1 "$ref"; ask Control ListTasks 1 "$ref"; done
    done < <(at m1 service ls --format '{{.Name}}')
    while read -r id name; do
        for ref in "$id" "$name"; do ask Control GetNetwork 1 "$ref"; done
    done < <(at m1 network ls --no-trunc --filter scope=swarm --format '{{.ID}} {{.Name}}')
    for id in $(at m1 task ls -q --no-trunc); do ask Control GetTask 1 "$id"; done
}

# Prints each command line of the input, and the output.
print_all() {
    local line
    while read -r line; do
        echo "\$ $line"
        eval "at m1 $line"
    done
}

printed_data() {
    print_all <<END
secret ls
secret ls --format json
secret inspect pw
config ls
config ls --format json
config inspect settings
volume ls
volume ls --format json
volume inspect data shop_things
service inspect db shop_front
stack ls
stack ls --format json
stack services shop
stack services --format json shop
stack ps shop
stack ps --no-trunc --format json shop
END
}

printed_domains() {
    print_all <<END
domain ls
domain ls --format json
domain authority
alert ls --format json
alert receivers
backup target show
service inspect site
END
}

# What scripts read.
printed() {
    print_all <<END
node ls
node ls --format json
node ps --format json w1
node inspect m1 w1
service ls
service ls --format json
service ps web
service ps --no-trunc --format json web
service ps --no-trunc --format json once
service ps --no-trunc --format json waiting
service inspect web agent names once waiting
task ls
task ls --format json
task inspect $(at m1 task ls -q --no-trunc | tr '\n' ' ')
network ls
network ls --no-trunc --format json
network inspect front back unused ingress
image ls
image ls --format json
info --format json
version --format json
context ls --format json
join-token -q worker
join-token -q manager
node ls -q
node ls --format '{{.Hostname}} is {{upper .Status}}'
node inspect --format '{{.Spec.Role}}' self w1
service ls -q --filter name=web
service ls --format 'table {{.Name}}\t{{.Replicas}}\t{{.Ports}}'
service inspect --format '{{.Spec.Mode.Replicated.Replicas}} {{json .Spec.Labels}}' web
service inspect --format '{{json .}}' web
task ls --no-trunc --filter desired-state=running --format '{{.ID}} {{.Node}} {{.Image}}'
info --format '{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}'
END
}

# commands PROGRAM [COMMAND...]: a line for the arguments and for each flag, then the same of the commands below it.
commands() {
    local help sub
    # Docker's `create` and `run` have -h for --hostname.
    help=$("$@" -h 2>/dev/null || "$@" --help)
    # The first page of swarmctl has the first commands only.
    [ "$*" != swarmctl ] || help=$(swarmctl help all)
    awk -v command="$*" '
        function flag() {
            if (text == "") return
            match(text, /--[a-z0-9-]+/)
            line = command ": " substr(text, RSTART, RLENGTH)
            rest = substr(text, RSTART + RLENGTH)
            if (text ~ /^ *-[A-Za-z],/) line = line " " substr(text, 3, 2)
            if (rest ~ /^ </) line = line " VALUE"
            if (rest ~ /^\[=</) line = line " [VALUE]"
            if (match(text, /\[possible values: [^]]*\]/)) {
                values = substr(text, RSTART + 17, RLENGTH - 18)
                gsub(/[, ]+/, " ", values)
                line = line " of" values
            }
            print line
            text = ""
        }
        # Those are listed once, for the program.
        /^Global Options:/ { flag(); if (command ~ / /) exit }
        /^Usage: / {
            sub(/^Usage: /, "")
            while (sub(/^[a-z][a-z-]*( |$)/, "")) { }
            sub(/^\[OPTIONS\] */, "")
            sub(/^IMAGE/, "<IMAGE>")
            print command ": " ($0 == "" ? "no arguments" : $0)
        }
        /^  (-[A-Za-z], |    )--[a-z]/ { flag(); text = $0; next }
        /^       / { if (text != "") text = text " " $0; next }
        /^ *$/ { next }
        { flag() }
        END { flag() }' <<<"$help"
    for sub in $(awk '
        /^Commands:/ { on = 1; next }
        /^$/ { on = 0 }
        on && /^  [a-z]/ && $1 != "help" {
            print $1
            if (match($0, /\[alias: [a-z]+/)) print substr($0, RSTART + 8, RLENGTH - 8)
        }' <<<"$help"); do
        commands "$@" "$sub"
    done
}

form
image
fill
fill_data
fill_domains
[ "$kind" != deploys ] || fill_deploys
at m1 admin-cert alice -o "$scratch/alice.pem"
export SWARM_CONFIG_DIR=$record/config
swarmctl context import prod "$scratch/alice.pem"
swarmctl context use prod
answers
answers_data
answers_domains
[ "$kind" = deploys ] || { printed; printed_data; printed_domains; } >"$out/printed.txt"
swarmctl dev kill --name "$cluster" m1 w1
for host in m1 w1; do
    tar -C "$scratch/$cluster/$host/state" --exclude=./containers --exclude=./files --exclude=lock -c . | tar -C "$record/$host" -x
done
tar -C "$record" -czf "$out/$kind.tar.gz" .
[ "$kind" != deploys ] || exit 0
{
    commands swarmctl
    commands swarmctl swarm
    # Taken, but not in the help.
    echo 'swarmctl network create: --ipam-driver VALUE of default'
    echo 'swarmctl network disconnect: --force -f'
    commands swarmd
} >"$out/commands.txt"
