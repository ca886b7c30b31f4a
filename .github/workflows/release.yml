# A tag such as v0.4.0 publishes four archives, two Debian packages and a container image, once the tests have passed and each of
# them has run on its own system. The packages and the image have the archives' programs. CONTRIBUTING.md has the steps around it.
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
      - uses: actions/checkout@v6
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
      - uses: actions/upload-artifact@v7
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
      - uses: actions/checkout@v6
      - if: matrix.packages != ''
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends ${{ matrix.packages }}
      - name: Install the Rust that the gate tests
        run: |
          version=$(sed -n 's/^  RUST_VERSION: //p' .github/workflows/ci.yml)
          rustup toolchain install "${version:?}" --profile minimal --target ${{ matrix.target }} --no-self-update
          rustup default "$version"
      - run: packaging/make-archive ${{ matrix.target }}
      - uses: actions/upload-artifact@v7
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
      - uses: actions/download-artifact@v8
        with:
          name: chinwag-${{ matrix.target }}
      - run: ${{ matrix.unpack }}
      - run: cd chinwag-*/ && ./chinwag lab 3 --check

  deb:
    needs: archive
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-latest }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: chinwag-${{ matrix.target }}
          path: target/dist
      - run: cargo install --locked cargo-deb --version '^3.8'
      - name: Give the package this repository as its home page
        run: sed -i "s|^repository = .*|repository = \"$GITHUB_SERVER_URL/$GITHUB_REPOSITORY\"|" Cargo.toml
      - run: packaging/make-deb target/dist/*.tar.gz
      - name: Install the package, use its service, and remove it
        run: |
          sudo apt-get install -y ./target/debian/*.deb
          tar -xzOf target/dist/*.tar.gz --wildcards '*/chinwag' | cmp - /usr/bin/chinwag
          systemctl is-active chinwag
          sudo chinwag init home
          sudo chinwag set greeting hello
          sudo systemctl restart chinwag
          test "$(sudo chinwag get greeting)" = hello
          sudo apt-get purge -y chinwag
          test ! -e /var/lib/chinwag
      - if: failure()
        run: sudo journalctl --unit chinwag --no-pager
      - uses: actions/upload-artifact@v7
        with:
          name: deb-${{ matrix.target }}
          path: target/debian/*.deb*
          if-no-files-found: error

  image:
    needs: archive
    strategy:
      matrix:
        include:
          - { target: x86_64-unknown-linux-musl, runner: ubuntu-latest, architecture: amd64 }
          - { target: aarch64-unknown-linux-musl, runner: ubuntu-24.04-arm, architecture: arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      IMAGE: chinwag:${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@v6
      - uses: actions/download-artifact@v8
        with:
          name: chinwag-${{ matrix.target }}
          path: target/dist
      - name: Build the image around the archive's program
        run: |
          mkdir target/program
          tar -xzf target/dist/*.tar.gz -C target/program --strip-components 1
          docker build --build-context program=target/program --tag "$IMAGE" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "org.opencontainers.image.version=${GITHUB_REF_NAME#v}" \
            --label "org.opencontainers.image.revision=$GITHUB_SHA" .
      - name: Run a lab and a daemon in it
        run: |
          docker run --rm --entrypoint cat "$IMAGE" /usr/local/bin/chinwag | cmp - target/program/chinwag
          docker run --rm "$IMAGE" lab 3 --check
          docker run --detach --name ada "$IMAGE"
          timeout 60 sh -c 'until docker exec ada chinwag status; do sleep 1; done'
          docker exec ada chinwag init home
          docker exec ada chinwag set greeting hello
          test "$(docker exec ada chinwag get greeting)" = hello
          docker stop ada
          test "$(docker wait ada)" = 0
      - run: docker save --output image-${{ matrix.architecture }}.tar "$IMAGE"
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.architecture }}
          path: image-*.tar
          if-no-files-found: error

  publish:
    needs: [test, long, try, deb, image]
    runs-on: ubuntu-latest
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v8
        with: { merge-multiple: true }
      - run: sha256sum --check ./*.sha256
      # The image comes first, because its push can be repeated if a later step fails, and the creation of a release can't.
      - name: Push the images that were tried, under one name for both processors
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          version=${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture.tar"
            docker tag "chinwag:$architecture" "$image:$version-$architecture"
            docker push "$image:$version-$architecture"
          done
          tags=(--tag "$image:$version")
          # A version such as 0.4.0-rc.1 is not the latest.
          [[ $version == *-* ]] || tags+=(--tag "$image:latest")
          docker buildx imagetools create "${tags[@]}" "$image:$version"-{amd64,arm64}
      - run: >-
          gh release create "$GITHUB_REF_NAME" chinwag[-_]* --verify-tag --title "chinwag ${GITHUB_REF_NAME#v}" --notes-file notes.md
          --prerelease=${{ contains(github.ref_name, '-') }}
