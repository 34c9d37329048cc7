name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # Each build is used once.
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"

jobs:
  xtask:
    strategy:
      fail-fast: false
      matrix:
        command: [test, demo, docs]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests build the clients of earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/xtask
        with:
          command: ${{ matrix.command }}
