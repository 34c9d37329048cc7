# Runs the long trials each night. A night continues with the trial after the last one of the night before.
name: soak

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: soak

env:
  # Each build is used once.
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"

jobs:
  soak:
    runs-on: ubuntu-24.04
    # The first build and the end of the last trial do not count for `--minutes`.
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v5
        with:
          # The trials build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/cache/restore@v4
        with:
          path: .meson/soak-position
          key: soak-position-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: soak-position-
      - uses: ./.github/actions/xtask
        with:
          command: soak
          arguments: --release --minutes 180
      - if: always()
        uses: actions/cache/save@v4
        with:
          path: .meson/soak-position
          key: soak-position-${{ github.run_id }}-${{ github.run_attempt }}
