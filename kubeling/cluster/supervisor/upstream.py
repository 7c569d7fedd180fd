"""The supervisor of a cluster with upstream's control plane.

Our components report their readiness and rotate their logs themselves. For upstream's programs, this does both.
"""

import contextlib
import http.client
import os
import shutil
from functools import partial
from pathlib import Path

import psutil

from kcore.network.trust import foreign_client
from kubeling.cluster.directory.logs import LOG_BYTES_MAX
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.cluster.plan import ADMIN
from kubeling.cluster.reports.waiting import UPSTREAM_START_S
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import API_SERVER, CONTROLLER_MANAGER, PROGRAMS, SCHEDULER, Layout, Role
from kubeling.cluster.supervisor.child import detach, fork
from kubeling.cluster.supervisor.core import Supervisor
from kubeling.cluster.supervisor.launcher import launch

STAGES: tuple[tuple[Role, ...], ...] = (
    ('store',),
    (API_SERVER, 'bridge'),
    (CONTROLLER_MANAGER, SCHEDULER, 'node', 'manager', 'registry'),
)
"""The roles in the order of their start. The bridge grants the agents their rights."""
STORE_WAIT_S = 5.0
"""The longest time for which the start of the API server waits for the store to be ready."""
PROBE_PERIOD_S = 0.25
PROBE_TIMEOUT_S = 5.0


class UpstreamSupervisor(Supervisor):
    def _start_all(self) -> None:
        """Start each component when those that it needs are ready, as upstream's programs back off or end otherwise."""
        store, servers, clients = STAGES
        self._prepare(self._of(*store))
        self._start_roles(*store)
        self._await_ready(*store, within_s=STORE_WAIT_S)
        self._start_roles(*servers)
        self._prepare(self._of('node', 'manager'))
        self._await_ready(*servers, within_s=UPSTREAM_START_S)
        self._start_roles(*clients)

    def _of(self, *roles: Role) -> list[Component]:
        return [component for component in self.components if component.role in roles]

    def _start_roles(self, *roles: Role) -> None:
        for component in () if self._stopping else self._of(*roles):
            self._add(component)

    def _launch(self, component: Component, ready: int) -> int:
        if component.role not in PROGRAMS:
            return super()._launch(component, ready)
        layout = self.layout
        program = Path(layout.settings.control_plane_dir, component.role)
        pid = launch((program, *component.flags), layout.log(component.name), layout.bridge_sockets)
        fork('readiness', layout.data, partial(_report_readiness, component.role, psutil.Process(pid), layout, ready))
        return pid

    def _wait(self, timeout: float | None) -> None:
        super()._wait(timeout)
        for component in self._of(*PROGRAMS):
            with contextlib.suppress(OSError):  # the log does not exist yet, or the disk is full
                rotate_in_place(self.layout.log(component.name))


def rotate_in_place(log: Path) -> None:
    """Rotate a full log that a program keeps open. Lines that it writes during the last step are lost."""
    if log.stat().st_size >= LOG_BYTES_MAX:
        try:
            shutil.copy(log, log.with_suffix('.log.1'))
        finally:
            os.truncate(log, 0)


def _report_readiness(role: Role, program: psutil.Process, layout: Layout, ready: int) -> int:
    """In a forked child: probe a program until it serves or ends. If it serves, write to the descriptor `ready`."""
    detach(ready)
    tls = foreign_client(cafile=str(layout.pki / 'ca.crt'))
    tls.load_cert_chain(layout.pki / f'{ADMIN.name}.crt', layout.pki / f'{ADMIN.name}.key')
    path = '/healthz' if role == CONTROLLER_MANAGER else '/readyz'  # that program has no other
    while wait_for_exit([program], PROBE_PERIOD_S):
        connection = http.client.HTTPSConnection(*layout.address(role, 1), timeout=PROBE_TIMEOUT_S, context=tls)
        with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
            connection.request('GET', path)
            if connection.getresponse().status == http.client.OK:
                os.write(ready, b'ready')
                return 0
    return 1
