# Sets the two settings of the cluster that only Docker's API has.
set -eu
api() { curl --fail-with-body -sS --unix-socket "${SWARM_HOST#unix://}" "$@"; }
swarm=$(api http://localhost/swarm)
version=$(printf %s "$swarm" | python3 -c 'import json, sys; print(json.load(sys.stdin)["Version"]["Index"])')
printf %s "$swarm" | python3 -c '
import json, sys
spec = json.load(sys.stdin)["Spec"]
spec["Raft"]["LogEntriesForSlowFollowers"] = 7
spec["CAConfig"]["ForceRotate"] = 1
print(json.dumps(spec))' | api --json @- "http://localhost/swarm/update?version=$version"
