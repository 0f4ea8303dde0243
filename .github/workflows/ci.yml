# Only calls the scripts that also run on a developer's machine. It publishes no release.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with: { fetch-depth: 0, persist-credentials: false }
      - if: github.ref_type == 'tag'
        run: dist/check-tag "$GITHUB_REF_NAME"
      - uses: ./.github/run
        with: { command: .ci/run }

  release:
    if: github.ref_type == 'tag'
    needs: ci
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - uses: ./.github/run
        with:
          command: tests/run --packages release | xargs tests/run --install && dist/build --release
      - uses: actions/upload-artifact@v7
        with: { name: release, path: target/packages/release, if-no-files-found: error }

  list:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v7
        with: { persist-credentials: false }
      - id: list
        run: |
          tests/run --list | awk '$2 == "all" { print $1; next } { rest = rest " " $1 } END { print rest }' |
            jq -Rnr '"stages=\([inputs])"' >> "$GITHUB_OUTPUT"

  # Each stage that CI omits gets a machine. One more runs the others in full.
  omitted:
    needs: list
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    steps:
      - uses: actions/checkout@v7
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/run
        with:
          command: tests/run ${{ matrix.stage }}
