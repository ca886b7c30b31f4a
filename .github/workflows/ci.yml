# On Linux the gate is one script, so that a developer's machine runs the same checks: .ci/run
name: CI
on:
  push:
    branches: [main]
  pull_request:
  # A release passes these jobs first.
  workflow_call:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - name: Run all checks
        # Root: some tests make network namespaces and mount small disks.
        run: sudo --preserve-env=PATH,HOME env CI=true bash .ci/run

  bench:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: bash .ci/bench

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
      RUSTUP_TOOLCHAIN: stable-${{ matrix.host }}
      # The Windows runner has no assembler for aws-lc.
      AWS_LC_SYS_PREBUILT_NASM: "1"
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy --no-self-update
      - run: cargo lints
      - name: Run the tests
        # Without CI, a test that needs root or a program that this runner lacks is skipped. The gate runs those.
        run: env -u CI cargo test --locked --no-fail-fast
      - run: cargo run --locked -- lab 3 --check
