# Sourced by .ci/run and .ci/full: selects the build directory, and installs the tools of the lints. `cargo xtask test` installs
# those of the tests.
#
# SWARM_BUILD_CACHE: a folder for what is compiled. Where it exists, dependencies are compiled once for many checkouts.

cache=${SWARM_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/swarmd-build}
if [ -d "$cache" ]; then
    export CARGO_TARGET_DIR=$cache
fi

# Debian has no package of cargo-deny, and compiling it takes minutes. Without micromamba the dependencies are not checked.
if ! command -v cargo-deny > /dev/null && command -v micromamba > /dev/null; then
    tools=${XDG_CACHE_HOME:-$HOME/.cache}/swarmd-tools
    [ -x "$tools/bin/cargo-deny" ] || micromamba create -qy -p "$tools" -c conda-forge cargo-deny \
        || echo "cargo-deny cannot be installed: the dependencies are not checked"
    export PATH=$PATH:$tools/bin
fi

# The web interface is linted and tested with a newer Node.js than that of Debian 12.
if ! node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' 2> /dev/null; then
    nodejs=${XDG_CACHE_HOME:-$HOME/.cache}/swarmd-node-26
    [ -x "$nodejs/bin/node" ] || micromamba create -qy -p "$nodejs" -c conda-forge nodejs=26 \
        || { echo "Node.js 26 or later is needed, and cannot be installed"; exit 1; }
    export PATH=$nodejs/bin:$PATH
fi
