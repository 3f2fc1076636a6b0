#!/bin/sh
# Runs rustdoc for its lints, and discards the pages. In the directory that cargo names, each crate would rewrite the search
# index of all crates, which takes many times as long as the lints.
set -eu
pages=$(mktemp -d)
trap 'rm -rf "$pages"' EXIT
previous=
for argument; do
    shift
    if [ "$previous" = -o ]; then set -- "$@" "$pages"; else set -- "$@" "$argument"; fi
    previous=$argument
done
rustdoc "$@"
