# Copy to .gitlab-ci.yml. With simulated pods, the job needs no Docker service and no privileged runner.
# `kctl help cluster-run` says what real pods need.
test:
  image: golang:bookworm
  timeout: 20m
  before_script:
    - apt-get update && apt-get install -y --no-install-recommends pipx
    # Set the CI/CD variable KUBELING to the URL of a wheel, or to git+URL@COMMIT.
    - PIPX_BIN_DIR=/usr/local/bin pipx install "$KUBELING"
  script:
    - kctl cluster run --pods simulated --logs cluster-logs -- go test -count=1 -p 1 ./...
  artifacts:
    when: on_failure
    paths: [cluster-logs]
