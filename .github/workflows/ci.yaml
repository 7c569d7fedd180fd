# The presubmit and all area jobs, side by side. The daily run finds what new packages break.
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
  job:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        name: [servers, smoke, containers, node, cluster, machines, control-plane, search, testing, tools]
    container:
      image: debian:12
      options: --privileged --init
      volumes: [/tmp]  # the container's own files are on overlayfs, where nodes cannot unpack images
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git procps
      - run: sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - uses: actions/checkout@v4
        with: {fetch-depth: 0, persist-credentials: false}  # the tests of upgrades run earlier releases
      - run: git config --system --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2
        with: {init-shell: none}
      - run: micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)" nodejs=26
      - run: echo /opt/python/bin >>"$GITHUB_PATH"
      - run: .ci/jobs ${{ matrix.name }}
      - if: matrix.name == 'tools'
        uses: actions/upload-artifact@v4
        with: {name: site, path: build/site}
