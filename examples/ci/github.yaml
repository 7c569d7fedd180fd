# Copy to .github/workflows/test.yaml. See `kctl help cluster-run`.
name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with: {go-version-file: go.mod}
      # Set the repository variable KUBELING to the URL of a wheel, or to git+URL@COMMIT.
      - run: pipx install "$KUBELING"
        env:
          KUBELING: ${{ vars.KUBELING }}
      # For real pods, remove `--pods simulated --accept simulated-pods`. See also `kctl help strict`.
      - run: kctl cluster run --strict --pod-network private --pace kubernetes --pods simulated --accept simulated-pods --logs cluster-logs -- go test -count=1 -p 1 ./...
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: cluster-logs, path: cluster-logs}
