"""Real images beside plain processes, crun and podman: pull, build, container start, cost per pod, and traffic.

The images are built from Debian's busybox-static, nginx, wrk and python3, and served by a registry on loopback.
`--case pull|build|start|pods|traffic` selects parts. `modes` and `node` compare the two values of `--pod-network`.
`sandboxes` compares the tracing sandbox with the namespace sandbox and with PRoot.
`permissions` compares containers with one user id whose file permissions are checked with those whose are not.
"""

import asyncio
import os
import shutil
import sys
import tempfile
from pathlib import Path

from bench.common import Settings
from bench.images import build, modes, peers, permissions, pods, pull, sandboxes, start, traffic
from bench.images.lab import Lab
from knode.node.linux import userns
from tests.lab import progress
from tests.lab.localcluster import cluster
from tests.support.registry.server import RegistryServer

FLAGS = ('--stores=1', '--nodes=1', '--image-sources=registry')
PROGRAMS = ('/bin/busybox', traffic.NGINX, traffic.WRK)
PARTS_S = {
    'pull': 10,
    'start': 10,
    'traffic': 60,
    'pods': 25,
    'build': 15,
    'modes': 90,
    'node': 40,
    'sandboxes': 30,
    'permissions': 15,
}
"""About how long one run of each part takes, in the order of the parts."""


def run(settings: Settings) -> None:
    ids = userns.best_user_id_mode()
    if ids is None or not all(map(shutil.which, PROGRAMS)):
        sys.exit(f'bench images needs user namespaces and {", ".join(PROGRAMS)}')
    print(f'images: uid {os.geteuid()}, user ids: {ids}, {os.cpu_count()} cores', file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix='bench-') as directory, RegistryServer() as registry:
        lab = Lab(settings, Path(directory), registry, ids)
        for name in filter(lab.wants, PARTS_S):
            progress.plan(1, PARTS_S[name] * settings.runs)
        if lab.wants('pull'):
            progress.step('pull')
            asyncio.run(pull.measure(lab))
            peers.pull(lab)
        if lab.wants('start'):
            progress.step('start')
            asyncio.run(start.measure(lab))
            peers.start(lab)
        parts = {name: part for name, part in (('traffic', traffic), ('pods', pods)) if lab.wants(name)}
        if parts:
            with cluster(*FLAGS, KNODE_PODS='250') as data:
                for name, part in parts.items():
                    progress.step(name)
                    asyncio.run(part.measure(lab, data))
        if lab.wants('build'):
            progress.step('build')
            with cluster(*FLAGS) as data:
                asyncio.run(build.measure(lab, data))
        if lab.wants('modes'):
            progress.step('modes')
            modes.running(lab)
        if lab.wants('node'):
            progress.step('node')
            modes.further_node(lab)
        if lab.wants('sandboxes'):
            progress.step('sandboxes')
            sandboxes.measure(lab)
        if lab.wants('permissions'):
            progress.step('permissions')
            asyncio.run(permissions.measure(lab))
