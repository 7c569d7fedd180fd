"""Real images beside plain processes, crun and podman: pull, build, container start, cost per pod, and traffic.

The images are built from Debian's busybox-static, nginx, wrk and python3, and served by a registry on loopback.
`--case pull|build|start|pods|traffic` selects parts. `modes` and `node` compare the two values of `--pod-network`.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import tempfile
from pathlib import Path

from bench.common import Settings
from bench.images import build, modes, peers, pods, pull, start, traffic
from bench.images.lab import Lab
from knode.node.linux import userns
from scripts.lab.localcluster import cluster
from tests.registry.server import RegistryServer

FLAGS = ('--stores=1', '--nodes=1', '--image-sources=registry')
PROGRAMS = ('/bin/busybox', traffic.NGINX, traffic.WRK)


def run(settings: Settings) -> None:
    ids = userns.available()
    if ids is None or not all(map(shutil.which, PROGRAMS)):
        sys.exit(f'bench images needs user namespaces and {", ".join(PROGRAMS)}')
    print(f'images: uid {os.geteuid()}, user ids: {ids}, {os.cpu_count()} cores', file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix='bench-') as directory, RegistryServer() as registry:
        lab = Lab(settings, Path(directory), registry, ids)
        if lab.wants('pull'):
            asyncio.run(pull.measure(lab))
            peers.pull(lab)
        if lab.wants('start'):
            asyncio.run(start.measure(lab))
            peers.start(lab)
        if parts := [part for name, part in (('traffic', traffic), ('pods', pods)) if lab.wants(name)]:
            with cluster(*FLAGS, KNODE_PODS='250') as data:
                for part in parts:
                    asyncio.run(part.measure(lab, data))
        if lab.wants('build'):
            with cluster(*FLAGS) as data:
                asyncio.run(build.measure(lab, data))
        if lab.wants('modes'):
            modes.running(lab)
        if lab.wants('node'):
            modes.further_node(lab)
