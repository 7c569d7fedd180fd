"""What an idle default cluster writes to its disk, for `bench footprint`. With `--vs kubernetes`, Kubernetes follows.

`charged_kb_per_s` is what Linux charges to the processes: each folio of the page cache that they dirty, in full.
`device_kb_per_s` is what reaches the device, with the file system's journal. It also counts other programs, so give
TMPDIR a file system of its own.
"""

import contextlib
import os
import tempfile
import time
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from pathlib import Path

import psutil

from bench.common import MEMBERS, Settings, now
from bench.control_plane.planes import Upstream
from bench.figures import Figures, emit
from tests.lab import localcluster, upstream
from tests.lab.rawclient import Client, Request

CASE = 'idle-writes'
SETTLE_S = 30.0
IDLE_S = 100.0
NODES = 2
RENEWAL_S = 10.0
"""The interval at which a kubelet renews its node's Lease."""
NODE_LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases'
SECTOR_BYTES = 512

Processes = Callable[[Path], Iterable[tuple[str, psutil.Process]]]


def _written(processes: list[psutil.Process], folder: Path) -> dict[str, float]:
    """The kB that were written so far, by the name of their figure."""
    found = {'charged_kb_per_s': sum(process.io_counters().write_bytes for process in processes) / 1000}
    device = folder.stat().st_dev
    counters = Path(f'/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat')
    if counters.exists():  # an overlay or a tmpfs has no device
        found['device_kb_per_s'] = int(counters.read_text().split()[6]) * SECTOR_BYTES / 1000
    return found


def _rates(
    processes: list[psutil.Process], folder: Path, client: Client, seconds: float, wait: Callable[[float], None]
) -> dict[str, float]:
    def counters() -> dict[str, float]:
        listed = client.send(Request('GET', '/api/v1/namespaces?limit=1')).body
        return _written(processes, folder) | {'writes_per_s': int(listed['metadata']['resourceVersion'])}

    wait(min(SETTLE_S, seconds))
    os.sync()  # what the start has left in the page cache
    began = now()
    before = counters()
    wait(seconds)
    os.sync()
    return {name: (value - before[name]) / (now() - began) for name, value in counters().items()}


def _kubeling(processes: Processes, seconds: float) -> dict[str, float]:
    with localcluster.directory() as data:
        localcluster.up(data, '--with-parent', quiet=True)
        with contextlib.closing(Client(data / 'kubeconfig')) as client:
            return _rates([process for _, process in processes(data)], data, client, seconds, time.sleep)


def _kubernetes(programs: Upstream, seconds: float) -> dict[str, float]:
    """Kubernetes on three etcd members, with leader election. The benchmark renews the Leases of absent kubelets."""
    with tempfile.TemporaryDirectory(prefix='bench-') as folder, contextlib.ExitStack() as stack:
        side = upstream.Side('kubernetes', Path(folder), stack, programs.folder)
        side.gates = programs.gates
        upstream.start_api_server(side, upstream.start_etcd(side, count=MEMBERS))
        side.wait_until_ready()
        upstream.start_manager(side, '--leader-elect=true')
        upstream.start_scheduler(side, '--leader-elect=true')
        client = side.client()

        def renew_for(seconds: float) -> None:
            for turn in range(max(1, round(seconds / RENEWAL_S * NODES))):
                _renew(client, f'node-{turn % NODES}')
                time.sleep(min(seconds, RENEWAL_S / NODES))

        rates = _rates([psutil.Process(pid) for pid in side.pids().values()], side.folder, client, seconds, renew_for)
        side.check()
        return rates


def _renew(client: Client, node: str) -> None:
    spec = {'holderIdentity': node, 'leaseDurationSeconds': 40, 'renewTime': f'{datetime.now(UTC):%FT%T.%fZ}'}
    found = client.send(Request('GET', f'{NODE_LEASES}/{node}'))
    lease = found.body if found.ok else {'metadata': {'name': node}}
    answer = client.send(Request('PUT', f'{NODE_LEASES}/{node}', lease | {'spec': spec}))
    if not answer.ok:
        raise RuntimeError(f'the Lease of {node} was not renewed: {answer.body}')


def run(settings: Settings, processes: Processes) -> None:
    """Measure the case if --case or --vs asks for it, since it is slow. `processes` lists those of a cluster."""
    if not settings.wants('footprint', CASE) or not (settings.cases or settings.kubernetes):
        return
    programs = Upstream.find(settings.programs) if settings.kubernetes else None
    seconds = settings.seconds if settings.smoke else max(settings.seconds, IDLE_S)
    settings.plan(1, (SETTLE_S + seconds) * (2 if programs else 1))
    ours = Figures()
    theirs = Figures()
    for _ in settings.runs_of(CASE):
        ours.add(**_kubeling(processes, seconds))
        if programs:
            theirs.add(**_kubernetes(programs, seconds))
    emit('footprint', CASE, ours, (programs.name, theirs) if programs else None)
