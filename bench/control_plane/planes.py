"""Starts the control planes that are compared. Each has three store members, its controllers and its scheduler."""

from __future__ import annotations

import contextlib
import re
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

import psutil

from bench.common import MEMBERS, now
from bench.control_plane.wires import JSON_1, PROTOBUF_2, Wire, WrongAnswer
from kcore.env import Env
from kcore.features.gates import Gates, gates_of
from kubeling.cluster.directory import supervisors
from kubeling.cluster.settings.layout import Layout
from scripts.comparison import sides
from scripts.comparison.client import Client, Request
from scripts.lab import localcluster
from scripts.lab.usage import cpu_s
from tests.support.ports import free_ports

T = TypeVar('T')
NODE_GRACE_S = 3600
"""The controllers' grace period for nodes, long enough that nodes without agents stay Ready."""
QUIET_S, QUIET_SHARE, SETTLE_MAX_S = 0.1, 0.15, 20.0
"""How long, and below which share of a core, a control plane must idle to be at rest; and the longest wait for that."""


@dataclass(frozen=True)
class Plane:
    """A running control plane."""

    kubeconfig: Path
    admin: Client
    pids: dict[int, str]
    """The role of each process: `store`, `api`, `manager` (with the scheduler) or another."""
    wire: Wire
    """The encoding and HTTP version with which this control plane's own node agents watch pods."""
    began: float

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Send a request as the administrator. Raises WrongAnswer."""
        answer = self.admin.send(Request(method, path, body))
        if not answer.ok:
            raise WrongAnswer(f'{method} {path} was answered with {answer.code}: {answer.body}')
        return answer.body

    def has(self, path: str) -> bool:
        return self.admin.send(Request('GET', path)).ok

    def revision(self) -> int:
        """The number of writes to the store so far."""
        return int(self.ask('GET', '/api/v1/namespaces?limit=1')['metadata']['resourceVersion'])

    def cpu_s(self) -> Counter[str]:
        used = Counter[str]()
        for pid, role in self.pids.items():
            used[role] += cpu_s(pid)
        return used

    def pss_mb(self) -> float:
        return sum(psutil.Process(pid).memory_full_info().pss for pid in self.pids) / 2**20

    def settle(self) -> None:
        """Wait until the work that earlier requests left behind is done."""
        deadline = now() + SETTLE_MAX_S
        while now() < deadline:
            before = self.cpu_s().total()
            time.sleep(QUIET_S)
            if self.cpu_s().total() - before < QUIET_S * QUIET_SHARE:
                return


def wait_for(what: str, look: Callable[[], T]) -> T:
    """The first true value that `look` returns. Raises WrongAnswer."""
    deadline = now() + sides.START_S
    while not (found := look()):
        if now() > deadline:
            raise WrongAnswer(f'waited {sides.START_S:.0f} s for {what}')
        time.sleep(0.05)
    return found


@contextlib.contextmanager
def kubeling(gates: Gates, checkout: Path = localcluster.ROOT, *, api_processes: int = 1) -> Iterator[Plane]:
    """The cluster of `kctl cluster up`, without node agents."""
    with localcluster.directory(checkout) as data:
        began = now()
        localcluster.up(
            data,
            '--with-parent',
            '--nodes=0',
            f'--stores={MEMBERS}',
            f'--api-processes={api_processes}',
            f'--kubernetes-version={gates.release}',
            checkout=checkout,
            KCONTROL_NODE_MONITOR_GRACE_PERIOD_S=str(NODE_GRACE_S),
        )
        supervisor = supervisors.of(Layout(data), Env.real())[supervisors.SUPERVISOR]
        pids = {p.pid: p.name().partition('-')[0] for p in (supervisor, *supervisor.children(recursive=True))}
        with contextlib.closing(Client(data / 'kubeconfig', gates)) as admin:
            yield Plane(data / 'kubeconfig', admin, pids, JSON_1, began)


@dataclass(frozen=True)
class Upstream:
    """The programs of Kubernetes."""

    name: str
    gates: Gates
    folder: Path | None

    @staticmethod
    def find(folder: Path | None) -> Upstream:
        """Find the programs and read their versions.

        Raises SetupError if a program is neither in the folder nor on the PATH.
        """

        def version(name: str) -> str:
            command = [sides.program(name, folder), '--version']
            printed = subprocess.run(command, capture_output=True, text=True, check=False).stdout
            found = re.search(r'\d+\.\d+\.\d+', printed)
            if found:
                return found[0]
            raise sides.SetupError(f'{name} names no version: {printed!r}')

        release, etcd, *_ = map(version, ('kube-apiserver', 'etcd', 'kube-controller-manager', 'kube-scheduler'))
        return Upstream(f'Kubernetes {release} on etcd {etcd}', gates_of(release.rpartition('.')[0]), folder)

    @contextlib.contextmanager
    def start(self) -> Iterator[Plane]:
        """Run Kubernetes at its fastest: no TLS to etcd, no election, and controllers without rate limits or RBAC."""
        with tempfile.TemporaryDirectory(prefix='bench-') as folder, contextlib.ExitStack() as stack:
            side = sides.Side('kubernetes', Path(folder), stack, self.folder)
            side.gates = self.gates
            began = now()
            sides.start_api_server(side, _start_etcd(side), '--profiling=false')
            side.wait_until_ready()
            common = ('--kubeconfig', side.kubeconfig, '--secure-port=0', '--leader-elect=false')
            common += ('--kube-api-qps=100000', '--kube-api-burst=100000')
            side.start(
                'manager',
                side.program('kube-controller-manager'),
                *common,
                *('--root-ca-file', side.authority.file),
                *('--service-account-private-key-file', side.token_key),
                f'--node-monitor-grace-period={NODE_GRACE_S}s',
            )
            side.start('manager-scheduler', side.program('kube-scheduler'), *common)
            pids = {pid: name.partition('-')[0] for name, pid in side.pids().items()}
            try:
                yield Plane(side.kubeconfig, side.client(), pids, PROTOBUF_2, began)
            finally:
                side.check()


def _start_etcd(side: sides.Side) -> str:
    """Start the members, and return their URLs for clients."""
    urls = [f'http://127.0.0.1:{port}' for port in free_ports(2 * MEMBERS)]
    members = {f'store-{n}': (urls[n], urls[MEMBERS + n]) for n in range(MEMBERS)}
    cluster = ','.join(f'{name}={peers}' for name, (_, peers) in members.items())
    for name, (clients, peers) in members.items():
        side.start(
            name,
            side.program('etcd'),
            *('--name', name),
            *('--data-dir', side.folder / name),
            *('--initial-cluster', cluster),
            *('--listen-client-urls', clients),
            *('--advertise-client-urls', clients),
            *('--listen-peer-urls', peers),
            *('--initial-advertise-peer-urls', peers),
        )
    return ','.join(urls[:MEMBERS])
