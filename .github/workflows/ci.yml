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
