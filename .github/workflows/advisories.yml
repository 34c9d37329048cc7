# Compares the dependencies with published advisories. A new advisory needs no commit, so this also runs each day.
name: advisories

on:
  schedule:
    - cron: "41 4 * * *"
  pull_request:
    paths: [Cargo.lock, deny.toml, web/package-lock.json]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.100.1
      - uses: actions/setup-node@v6
        with:
          node-version-file: web/package.json
      - uses: mamba-org/setup-micromamba@v3
      - run: micromamba create --yes --channel conda-forge --prefix "$RUNNER_TEMP/deny" cargo-deny
      - run: '"$RUNNER_TEMP/deny/bin/cargo-deny" check advisories'
      # `mesond` contains the packages of the web interface.
      - if: ${{ !cancelled() }}
        run: npm audit --omit=dev
        working-directory: web
