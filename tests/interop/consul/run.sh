#!/usr/bin/env bash
# Runs the tests of py-consul, a client library for Consul, against chinwag:
#
#     tests/interop/consul/run.sh WORK-DIR PROGRAMS [ARGUMENT OF PYTEST...]
#
# PROGRAMS is a directory with chinwag. py-consul and its test tools are installed into WORK-DIR, never into the tree.
# The tests run in a network namespace, because they use a fixed port.
#
# Without further arguments it runs tests.txt: the 29 of py-consul's 114 server tests that need nothing which chinwag refuses.
# Five of them only expect an error (test_operator.py, force_leave, invalid_type). The argument `tests` runs all.
set -euo pipefail
work=$(realpath -m "$1/interop-consul")
PATH=$(realpath "$2"):$PATH:/usr/sbin:/sbin
shift 2
cd "$(dirname "$0")"
mkdir -p "$work"

# One process at a time installs the packages.
exec 9>"$work/lock"
flock 9
if ! cat requirements.txt source.txt | cmp -s - "$work/installed"; then
    python3 -m venv --clear "$work/venv"
    timeout 300 "$work/venv/bin/pip" install --quiet --no-compile --requirement requirements.txt
    # Only the source package has the tests.
    timeout 300 "$work/venv/bin/pip" download --quiet --no-deps --no-binary py-consul --requirement source.txt --dest "$work/venv"
    rm -rf "$work/source"
    mkdir "$work/source"
    tar -xzf "$work"/venv/py_consul-*.tar.gz --strip-components 1 --no-same-owner -C "$work/source"
    cat requirements.txt source.txt >"$work/installed"
fi
cp conftest.py "$work/source"
exec 9>&-

# The tests have TTLs of a second and fixed sleeps, so a stall of the machine fails them. A repeated test gets a new daemon.
[ $# != 0 ] || set -- --reruns 3 "@$PWD/tests.txt"
as_root=()
[ "$(id -u)" = 0 ] || as_root=(--map-root-user)
# The path is short, because it will contain Unix sockets.
scratch=$(mktemp -d /tmp/cw-XXXXXX)
trap 'rm -rf "$scratch"' EXIT
cd "$work/source"
unshare --net "${as_root[@]}" sh -c 'ip link set lo up && exec "$@"' - \
    env -i PATH="$PATH" timeout 600 "$work/venv/bin/python" -m pytest --verbose --override-ini addopts= --basetemp "$scratch" "$@"
