# The third tier of tests, with a job for each part of .ci/long, and one for .ci/upgrade.
name: Long
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  # A release passes these jobs first.
  workflow_call:
permissions:
  contents: read
jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        run: echo "names=$(.ci/long --list | jq --raw-input --null-input --compact-output '[inputs]')" >>"$GITHUB_OUTPUT"

  long:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - name: Install the Rust that the gate tests
        run: |
          version=$(sed -n 's/^  RUST_VERSION: //p' .github/workflows/ci.yml)
          rustup toolchain install "${version:?}" --profile minimal --no-self-update
          rustup default "$version"
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - uses: taiki-e/install-action@v2
        with: { tool: cargo-nextest }
      - name: Allow user namespaces without root, which a test needs
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # Root: some tests make network namespaces and mount small disks.
      - run: sudo --preserve-env=HOME env "PATH=$PATH" bash .ci/long ${{ matrix.part }}

  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        # With the whole history, because the script builds an earlier commit.
        with: { fetch-depth: 0 }
      - name: Install the Rust that the gate tests
        run: |
          version=$(sed -n 's/^  RUST_VERSION: //p' .github/workflows/ci.yml)
          rustup toolchain install "${version:?}" --profile minimal --no-self-update
          rustup default "$version"
      - run: .ci/upgrade
