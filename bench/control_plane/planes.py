"""Starts the control planes that are compared. Each has three store members, its controllers and its scheduler."""

import contextlib
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psutil

from bench.common import MEMBERS, now
from bench.control_plane.wires import JSON_1, PROTOBUF_2, Wire, WrongAnswer
from kcore.env import Env
from kcore.features.gates import Gates, gates_of
from kubeling.cluster.directory import supervisors
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.upstream.programs import version_of
from tests.lab import localcluster
from tests.lab.rawclient import Client, Request
from tests.lab.upstream import (
    START_S,
    Side,
    program,
    start_api_server,
    start_etcd,
    start_manager,
    start_scheduler,
)
from tests.lab.usage import cpu_s
from tests.lab.waiting import until_sync
from tests.support.paths import ROOT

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


def wait_for[T](what: str, look: Callable[[], T]) -> T:
    """The first true value that `look` returns. Raises WrongAnswer."""
    return until_sync(look, within_s=START_S, every_s=0.05, what=what, failure=WrongAnswer)


@contextlib.contextmanager
def kubeling(gates: Gates, checkout: Path = ROOT, *, api_processes: int = 1) -> Iterator[Plane]:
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
        names = ('kube-apiserver', 'etcd', 'kube-controller-manager', 'kube-scheduler')
        release, etcd, *_ = (version_of(program(name, folder)) for name in names)
        return Upstream(f'Kubernetes {release} on etcd {etcd}', gates_of(release.rpartition('.')[0]), folder)

    @contextlib.contextmanager
    def start(self) -> Iterator[Plane]:
        """Run Kubernetes at its fastest: no TLS to etcd, no election, and controllers without rate limits or RBAC."""
        with tempfile.TemporaryDirectory(prefix='bench-') as folder, contextlib.ExitStack() as stack:
            side = Side('kubernetes', Path(folder), stack, self.folder)
            side.gates = self.gates
            began = now()
            start_api_server(side, start_etcd(side, count=MEMBERS), '--profiling=false')
            side.wait_until_ready()
            common = ('--leader-elect=false', '--kube-api-qps=100000', '--kube-api-burst=100000')
            start_manager(side, *common, f'--node-monitor-grace-period={NODE_GRACE_S}s')
            start_scheduler(side, *common)
            pids = {pid: name.partition('-')[0] for name, pid in side.pids().items()}
            pids[side.pids()['scheduler']] = 'manager'  # ours is one process for both
            try:
                yield Plane(side.kubeconfig, side.client(), pids, PROTOBUF_2, began)
            finally:
                side.check()
