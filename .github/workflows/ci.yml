# Runs each step of .ci/run as a job. The weekly run and a manual run have a job for each thorough part.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

env:
  GOTOOLCHAIN: go1.27.3

concurrency:
  group: ${{ github.workflow }}-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      arguments: ${{ steps.list.outputs.arguments }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: |
          arguments='["default", "system", "api", "lint", "macos", "race", "demo"]'
          if [[ $GITHUB_EVENT_NAME == schedule || $GITHUB_EVENT_NAME == workflow_dispatch ]]; then
            arguments="$(.ci/run --thorough --list | jq -cRn '[inputs | "--thorough " + split(" ")[0]]')"
          fi
          echo "arguments=$arguments" >>"$GITHUB_OUTPUT"

  check:
    name: ${{ matrix.arguments }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        arguments: ${{ fromJSON(needs.plan.outputs.arguments) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # .ci/tools installs Debian's packages as root. Ubuntu has Chromium only as a snap.
      image: golang:1.27-bookworm
      # The tests mount file systems, and create namespaces and control groups. They also kill
      # processes, whose orphans need an init process to reap them.
      options: --privileged --init --shm-size 2g
      volumes:
        - /dev:/dev # for loop devices that are created after the container has started
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases from the history
          persist-credentials: false
      - name: Prepare the container
        run: |
          # Git, and therefore go build, refuses a checkout that belongs to another user.
          chown -R root: .
          # A ledger identifies its machine by this file, which the image lacks.
          tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 20 # the oldest version that the TypeScript client supports
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: npm install --global npm@11
      - run: .ci/run ${{ matrix.arguments }}

  # Unlike the release build, this job also fails if the database cannot be reached.
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: chown -R root . # as in the job above
      - run: cmd/effectd/release/vulncheck ./cmd/effectd

  # The tests need Linux, so macOS runs the demos, which check every result that they report, and
  # the start page with the release's wheel.
  # This job has not been run yet.
  macos:
    name: demos and start page on macOS
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: brew install go
      - run: go run ./cmd/effectd demo
      - run: go run ./cmd/effectd demo --agent
      - run: /bin/bash cmd/effectd/release/build dist # the bash that comes with macOS
      - run: .ci/start-page dist
