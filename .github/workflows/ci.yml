# On Linux each job is one command, so that a developer's machine runs the same checks. The gate is .ci/run.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  # A release passes these jobs first.
  workflow_call:
permissions:
  contents: read
env:
  # Each release of Rust brings new lints, and warnings are errors here. Raise this in a commit that fixes them.
  # long.yml and release.yml read the next line, to use the same Rust.
  RUST_VERSION: 1.100.1
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install "$RUST_VERSION" --profile minimal --component clippy,rustfmt --no-self-update
      - run: rustup default "$RUST_VERSION"
      - uses: actions/setup-node@v6
        with: { node-version: 26 }
      - uses: Swatinem/rust-cache@v2
      - uses: taiki-e/install-action@v2
        with: { tool: "cargo-nextest,cargo-deny" }
      - name: Allow user namespaces without root, which a test needs
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - name: Run all checks
        # Root: some tests make network namespaces and mount small disks.
        run: sudo --preserve-env=HOME env "PATH=$PATH" bash .ci/run
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo ~/.rustup

  container:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: .ci/container

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install "$RUST_VERSION" --profile minimal --no-self-update
      - run: rustup default "$RUST_VERSION"
      - run: .ci/packages

  systems:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-latest, host: aarch64-apple-darwin }
          - { runner: windows-latest, host: x86_64-pc-windows-gnu }
          - { runner: ubuntu-24.04-arm, host: aarch64-unknown-linux-gnu }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    defaults:
      run:
        shell: bash
    env:
      HOST: ${{ matrix.host }}
      # The Windows runner has no assembler for aws-lc.
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v6
      - run: rustup toolchain install "$RUST_VERSION-$HOST" --profile minimal --component clippy --no-self-update
      - run: rustup default "$RUST_VERSION-$HOST"
      - uses: Swatinem/rust-cache@v2
      - run: cargo lints
      - run: cargo test --locked --no-fail-fast
      - run: cargo run --locked -- lab 3 --check
