"""The commands that differ between a local cluster and one machine of several, and their local form.

`kubeling.cluster.machines.operations` has the other form.
`kctl.verbs.lib.machines.operations_in` chooses between the two.
"""

import asyncio
from dataclasses import dataclass
from typing import Any, Protocol

from kcore.env import Env
from kcore.features.choice import RequestedChoice
from kcore.features.gates import DEFAULT
from kubeling.cluster.directory import hints, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle import kubernetes_upgrade, repair, rotation
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports import snapshot, status
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.layout import Layout


class ClusterOperations(Protocol):
    """The commands that depend on the kind of data directory. Each raises ClusterError if it cannot be done there."""

    def show_status(self) -> None: ...

    def snapshot(self) -> dict[str, Any]:
        """The status for programs."""

    def kill(self, who: str, signal: str) -> str:
        """Send a signal to a component or a leader. Returns a sentence for the user."""

    def replace_member(self, who: str) -> str:
        """Put an empty store member in the place of a damaged one. Returns a sentence for the user."""

    def rotate(self, *, authorities: bool, forget_old: bool) -> None: ...

    def upgrade(self, requested: RequestedChoice, *, check: bool, force: bool) -> None:
        """Move the cluster to the Kubernetes of a request; without one, move this machine to this Kubeling."""

    def personal_kubeconfig(self, user: str) -> bytes: ...


@dataclass(frozen=True, slots=True)
class LocalOperations:
    layout: Layout
    env: Env

    def show_status(self) -> None:
        asyncio.run(status.show(self.layout, self.env))

    def snapshot(self) -> dict[str, Any]:
        return asyncio.run(snapshot.snapshot(self.layout, self.env))

    def kill(self, who: str, signal: str) -> str:
        return asyncio.run(status.kill_component(self.layout, who, signal, self.env))

    def replace_member(self, who: str) -> str:
        return asyncio.run(repair.replace_member(self.layout, who, self.env, Progress(self.env)))

    def rotate(self, *, authorities: bool, forget_old: bool) -> None:
        for line in rotation.rotate(self.layout, self.env, authorities=authorities, forget_old=forget_old):
            print(line)

    def upgrade(self, requested: RequestedChoice, *, check: bool, force: bool) -> None:
        lay = self.layout
        if lay.settings.is_upstream:
            how = hints.cluster(lay, 'restart')
            raise ClusterError(f"upstream's control plane changes its release by `{how}` with these options.")
        if not (requested or check):
            raise ClusterError(
                f'a cluster on one machine changes its release by a restart: `{hints.cluster(lay, "restart")}`. '
                'For another release of Kubernetes, add --kubernetes-version.'
            )
        if not supervisors.of(lay, self.env):
            raise ClusterError(f'the cluster does not run; `{hints.cluster(lay, "up")}` starts it.')
        asyncio.run(
            kubernetes_upgrade.run(
                lay, lay.api_urls(), requested or RequestedChoice(DEFAULT.release), self.env, check=check, force=force
            )
        )

    def personal_kubeconfig(self, user: str) -> bytes:
        return ClusterPlan(self.layout, self.env).personal_kubeconfig(user)
