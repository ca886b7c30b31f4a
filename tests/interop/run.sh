#!/usr/bin/env bash
# Runs a libp2p program of another language at a Kademlia gateway:
#
#     tests/interop/run.sh js|py WORK-DIR GATEWAY-ADDRESS BLOB...
#
# Installs the packages that are pinned beside the program into WORK-DIR, never into the tree. Exits with the program's
# code, or with 77 if the language or a package is missing; the last line says which.
set -euo pipefail
# npm rejects its lock file if the path has a symbolic link.
program=$1 work=$(realpath -m "$2/interop-$1")
shift 2
cd "$(dirname "$0")/$program"
mkdir -p "$work"

missing() {
    echo "cannot run the $program program: $1"
    exit 77
}

# Whether WORK-DIR holds the packages that this list names.
installed() { cmp -s "$1" "$work/installed"; }

js() {
    command -v node >/dev/null && command -v npm >/dev/null || missing "node and npm are not installed"
    cp package.json package-lock.json client.mjs "$work"
    if ! installed package-lock.json; then
        timeout 300 npm ci --prefix "$work" --engine-strict --no-audit --no-fund --ignore-scripts --fetch-retries 1 >"$work/log" 2>&1 ||
            missing "npm cannot install its packages: $(grep -m 1 error "$work/log")"
        cp package-lock.json "$work/installed"
    fi
    run=(node "$work/client.mjs")
}

py() {
    command -v python3 >/dev/null || missing "python3 is not installed"
    if ! installed requirements.txt; then
        python3 -m venv --clear "$work/venv" >"$work/log" 2>&1 || missing "python3-venv is not installed"
        timeout 540 "$work/venv/bin/pip" install --retries 1 --requirement requirements.txt >"$work/log" 2>&1 ||
            missing "pip cannot install its packages: $(tail -n 1 "$work/log")"
        cp requirements.txt "$work/installed"
    fi
    run=("$work/venv/bin/python" client.py)
}

# One process at a time installs the packages.
exec 9>"$work/lock"
flock 9
"$program"
exec 9>&-
exec timeout 120 "${run[@]}" "$@"
