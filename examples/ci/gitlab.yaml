# Copy to .gitlab-ci.yml. The job needs no Docker service, no privileged runner and no root.
# See `kctl help cluster-run`.
test:
  image: golang:bookworm
  timeout: 20m
  before_script:
    # The image has Python, but neither pip nor venv's copy of it.
    - python3 -m venv --without-pip /tmp/kubeling
    - curl -fsSL -o /tmp/pip.pyz https://bootstrap.pypa.io/pip/pip.pyz
    # Set the CI/CD variable KUBELING to the URL of a wheel, or to git+URL@COMMIT.
    - /tmp/kubeling/bin/python /tmp/pip.pyz install "$KUBELING"
    - export PATH="$PATH:/tmp/kubeling/bin"
  script:
    # For real pods, remove `--pods simulated --accept simulated-pods`. See also `kctl help strict`.
    - kctl cluster run --strict --pod-network private --pace kubernetes --pods simulated --accept simulated-pods --logs cluster-logs -- go test -count=1 -p 1 ./...
  artifacts:
    when: on_failure
    paths: [cluster-logs]
