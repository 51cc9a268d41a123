name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  # New advisories also concern unchanged code.
  schedule:
    - cron: "17 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

env:
  TANDEM_CI_CACHE: /var/tmp/tandem-ci

# The jobs run in Debian 12: the tests use its daemons, the BPF objects come from its clang, and the package needs its libc.
jobs:
  gate:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # The tests create network namespaces and load BPF programs.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Go builds actionlint.
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/cache@v5
        with:
          path: ${{ env.TANDEM_CI_CACHE }}
          key: gate-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', '.ci/install-linters') }}
      - run: .ci/run

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: .ci/run advisories

  package:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build and check the package
        run: |
          git config --global --add safe.directory "$PWD"
          .ci/packages dpkg-dev
          package=$(ops/packaging/build-deb)
          TANDEM_DEB=$package .ci/run deb
      - uses: actions/upload-artifact@v6
        with:
          name: debian-package
          path: target/debian/*.deb
          if-no-files-found: error

  demo:
    if: github.ref_type == 'tag'
    needs: [gate, advisories, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # The demo creates network namespaces.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the demo
        run: |
          git config --global --add safe.directory "$PWD"
          cargo build --locked --profile dist
          install -D --strip target/dist/tandem release/tandem-demo
          release/tandem-demo demo
      - uses: actions/upload-artifact@v6
        with:
          name: demo
          path: release/tandem-demo
          if-no-files-found: error

  # This job has the signing key, so it builds no Rust.
  publish:
    needs: demo
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: github-pages
    permissions:
      contents: write
      pages: write
      id-token: write
    container:
      image: debian:12
      # mmdebstrap mounts /dev, /proc and /sys.
      options: --privileged --init
    env:
      GNUPGHOME: /tmp/gnupg
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          path: release
          merge-multiple: true
      - run: .ci/packages apt-utils ca-certificates dosfstools e2fsprogs genimage gh gnupg mmdebstrap mtools qemu-utils xz-utils
      - id: pages
        uses: actions/configure-pages@v5
      - name: Sign the apt repository
        env:
          APT_SIGNING_KEY: ${{ secrets.APT_SIGNING_KEY }}
        run: |
          mkdir -m 700 "$GNUPGHOME"
          printenv APT_SIGNING_KEY | gpg --batch --import
          ops/packaging/build-repository repository release/*.deb
          rm -r "$GNUPGHOME"
      - name: Build the disk images
        env:
          REPOSITORY: ${{ steps.pages.outputs.base_url }}/
        run: |
          ops/packaging/build-image release/*.deb --repository "$REPOSITORY" --keyring repository/tandem.gpg --output release
          xz --threads 0 release/tandem.img
      - uses: actions/upload-pages-artifact@v4
        with:
          path: repository
      - uses: actions/deploy-pages@v4
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          REPOSITORY: ${{ steps.pages.outputs.base_url }}/
        run: >
          gh release create "$GITHUB_REF_NAME" release/* --repo "$GITHUB_REPOSITORY" --verify-tag
          --notes "The apt repository is $REPOSITORY. CHANGELOG.md has the upgrade steps."
