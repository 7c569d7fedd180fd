"""Growth of what node agents do: pods of many containers, and logs that are written fast."""

import contextlib
import json
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

from bench.figures import Figures
from bench.growth import TIMES, Case, holds
from kapi.kinds.podspec.sizes import CONTAINERS_MAX
from kubeling.testing import LocalCluster
from tests.lab.localcluster import cluster
from tests.lab.usage import cpu_s

SIMULATED = '{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: simulated}, handler: simulated}'
MB = 1_000_000


@contextlib.contextmanager
def _ready_pod(figures: Figures, **spec: Any) -> Iterator[LocalCluster]:
    """Yield a new cluster whose pod `p` is ready.

    Adds the agent's CPU time and longest hold from the pod's creation to the end of the block.
    """
    with cluster('--stores=1', '--nodes=1') as data:
        made = LocalCluster(data)
        agent = json.loads((data / 'run' / 'node-1.pid').read_text())['pid']
        made.kctl('apply', '-f', '-', stdin=SIMULATED)
        before = cpu_s(agent)
        pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'p'}, 'spec': spec}
        with holds.longest(figures, agent):
            made.kctl('create', '-f', '-', stdin=json.dumps(pod))
            made.kctl('wait', 'pod/p', '--for=condition=Ready', '--timeout=100s')
            yield made
        figures.add(cpu_s=cpu_s(agent) - before)


def _containers(count: int) -> Figures:
    figures = Figures()
    containers = [{'name': f'c{i}', 'image': 'pause'} for i in range(count)]
    with _ready_pod(figures, runtimeClassName='simulated', containers=containers):
        return figures


def _followed_log(megabytes: int) -> Figures:
    """Follow a log of 100-byte lines, which are written as fast as possible once the follower is connected."""
    figures = Figures()
    script = f'mkfifo go; echo ready; read _ <go; yes {"x" * 99} | head -c {megabytes * MB}'
    container = {'name': 'c', 'image': 'busybox', 'command': ['sh', '-c', script]}
    with _ready_pod(figures, restartPolicy='Never', containers=[container]) as made:
        argv = [sys.executable, '-m', 'kctl', 'logs', '-f', 'p']
        with subprocess.Popen(argv, env=made.environment, stdout=subprocess.PIPE) as follower:
            assert follower.stdout is not None
            follower.stdout.readline()
            made.kctl('exec', 'p', '--', 'sh', '-c', 'echo >go')
            received = 0
            while block := follower.stdout.read(MB):
                received += len(block)
    figures.add(received_mb=received / MB)
    return figures


CASES = (
    Case('containers-of-a-pod', CONTAINERS_MAX // TIMES, _containers),
    Case('followed-log-mb', 100, _followed_log),
)
