# Runs each step of .ci/run as a job. The weekly run and a manual run use --thorough.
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

concurrency:
  group: ${{ github.workflow }}-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  check:
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        thorough:
          - ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
        step: [default, system, soak, api, lint, macos, race, fuzz, demo]
        exclude:
          - { thorough: true, step: system }
          - { thorough: false, step: soak }
          - { thorough: false, step: fuzz }
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ matrix.thorough && 360 || 60 }}
    container:
      # .ci/tools installs Debian's packages as root. Ubuntu has Chromium only as a snap.
      image: golang:1.26-bookworm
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
      - run: .ci/run ${{ matrix.thorough && '--thorough' || '' }} ${{ matrix.step }}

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
