# A tag such as v0.3.0 publishes a release, once the tests have passed and each archive has run on its own system.
name: Release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  version:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with Cargo.toml, and take its notes from the changelog
        run: |
          version=$(cargo pkgid --locked -p chinwag | sed 's/.*[#@]//')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but Cargo.toml has version $version"
            exit 1
          fi
          awk -v version="$version" '/^## / { inside = ($2 == version); next } inside' CHANGELOG.md >notes.md
          if ! grep -q . notes.md; then
            echo "::error::CHANGELOG.md has no section '## $version'"
            exit 1
          fi
      - uses: actions/upload-artifact@v4
        with: { name: notes, path: notes.md }

  test:
    needs: version
    uses: ./.github/workflows/ci.yml

  long:
    needs: version
    uses: ./.github/workflows/long.yml

  archive:
    needs: version
    strategy:
      matrix:
        include:
          # With musl, which makes the program static.
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-latest, packages: musl-tools }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm, packages: musl-tools }
          - { target: aarch64-apple-darwin, runner: macos-latest, packages: "" }
          # With MinGW, like the program that .ci/cross tests.
          - { target: x86_64-pc-windows-gnu, runner: ubuntu-latest, packages: gcc-mingw-w64-x86-64-win32 nasm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - if: matrix.packages != ''
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends ${{ matrix.packages }}
      - run: rustup target add ${{ matrix.target }}
      - run: packaging/make-archive ${{ matrix.target }}
      - uses: actions/upload-artifact@v4
        with:
          name: chinwag-${{ matrix.target }}
          path: target/dist/
          if-no-files-found: error

  try:
    needs: archive
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-latest, unpack: tar -xzf ./*.tar.gz }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm, unpack: tar -xzf ./*.tar.gz }
          - { target: aarch64-apple-darwin, runner: macos-latest, unpack: tar -xzf ./*.tar.gz }
          - { target: x86_64-pc-windows-gnu, runner: windows-latest, unpack: 7z x ./*.zip }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: chinwag-${{ matrix.target }}
      - run: ${{ matrix.unpack }}
      - run: cd chinwag-*/ && ./chinwag lab 3 --check

  publish:
    needs: [test, long, try]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with: { merge-multiple: true }
      - run: sha256sum --check ./*.sha256
      - run: gh release create "$GITHUB_REF_NAME" chinwag-* --verify-tag --title "chinwag ${GITHUB_REF_NAME#v}" --notes-file notes.md
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
