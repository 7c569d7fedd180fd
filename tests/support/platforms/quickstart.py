"""The quick start that each platform must pass: a built image, two replicas on port 80, a Service and its name."""

import shutil
from pathlib import Path

from tests.support.needs import which

PAGE = 'a page of the build'
DOCKERFILE = f"""
FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN mkdir /www && echo {PAGE} > /www/index.html
CMD ["sh", "-c", "trap exit TERM; httpd -f -h /www & wait"]
"""
MANIFEST = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  replicas: 2
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      containers:
        - {name: app, image: 'app:1', imagePullPolicy: Never, readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 1}}
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec: {type: NodePort, selector: {app: app}, ports: [{port: 80, nodePort: 30080}]}
"""
SMALL = '--stores 1 --nodes 1 --single-process'
SCRIPT = f"""
set -ex
export HOME=$(mktemp -d) KUBELING_IMAGE_SOURCES=catalogue
cd
trap '[ $? = 0 ] || {{ kctl get events; tail -n 20 $(kctl cluster dir)/logs/node-1.log; }}' EXIT
kctl cluster up {SMALL}
kctl image build -t app:1 "$0" >&2
kctl apply -f "$0/app.yaml"
kctl rollout status deployment/app --timeout=90s
kctl exec deployment/app -- sh -c 'for n in $(seq 50); do wget -qO- http://app && exit; sleep 0.2; done; exit 1'
"""
"""For `sh -c`, with the directory of `write` as its argument. It prints PAGE."""


def write(folder: Path) -> Path:
    folder.mkdir()
    shutil.copy(which('busybox'), folder)
    (folder / 'Dockerfile').write_text(DOCKERFILE)
    (folder / 'app.yaml').write_text(MANIFEST)
    return folder
