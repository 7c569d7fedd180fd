# The presubmit, and then all area jobs side by side. The daily run finds what new packages break.
name: ci
on:
  push:
  pull_request:
  schedule:
    - cron: '17 3 * * *'
permissions:
  contents: read
jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        script: [./scripts/test, ./scripts/check]
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version-file: .python-version}
      # Containers need user namespaces, which Ubuntu restricts.
      - run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: CI= ${{ matrix.script }}  # a test that needs kubectl may be skipped here
  presubmit:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env: {COMMAND: .ci/run}
    container: &debian
      image: debian:12
      options: --privileged --init
      volumes: [/tmp]  # the container's own files are on overlayfs, where nodes cannot unpack images
    steps: &steps
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git procps
      - run: sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}  # the tests of upgrades run earlier releases
      - run: git config --system --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - run: micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)" nodejs=26
      - run: echo /opt/python/bin >>"$GITHUB_PATH"
      - if: github.job == 'job'  # the presubmit's lines count for the folders of an area job too
        uses: actions/download-artifact@v4
        with: {name: lines, path: build/coverage}
      - run: $COMMAND
      - if: github.job == 'presubmit'
        uses: actions/upload-artifact@v4
        with: {name: lines, path: build/coverage/*.json}
      - if: env.COMMAND == '.ci/jobs tools'
        uses: actions/upload-artifact@v4
        with: {name: site, path: build/site}
  job:
    needs: presubmit
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        name: [containers, node, cluster, machines, control-plane, search, testing, tools]
    env:
      COMMAND: .ci/jobs ${{ matrix.name }}
    container: *debian
    steps: *steps
