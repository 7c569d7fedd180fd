"""One pod as this node has it. Its worker changes the state; the worker's helpers read it.

Irreversible: a container counts as never run only if neither the shim's file, the agent's memory, the checkpoint nor
the listed status has an attempt. A damaged file fails a `Never` pod.
"""

import errno
import socket
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from kcore.meta.objects import Obj, is_pod_ready, status_of
from knode.node.errors import NetworkError
from knode.pods.checkpoint import Checkpoint
from knode.pods.model import MINIMUM_GRACE_S, PodFailure, WaitingReason, deletion_grace_s
from knode.pods.paths import PodPaths
from knode.pods.status import TERMINAL_PHASES, conditions_of_others
from knode.pods.witnessed import with_witnessed, witnessed
from knode.runtime.driver import ContainerRecord, Handle, RuntimeDriver


@dataclass(slots=True)
class PodState:
    """Everything that this node knows about one pod."""

    checkpoint: Checkpoint
    """The part of the state that survives a restart of the agent."""
    paths: PodPaths
    driver: RuntimeDriver
    """The pod's runtime driver. It is the node's default until the sandbox opens and the RuntimeClass is read."""
    desired: Obj
    """The pod as the API has it. It may ask for more resources than the node has granted."""
    unlisted: bool = False
    """Whether only a checkpoint says that the pod exists, because the API has not listed the node's pods yet."""
    removed: bool = False
    """Whether the pod is gone from the API."""
    manifest_removed: bool = False
    """Whether this is a static pod whose manifest is gone."""
    unsaved: bool = False
    """Whether the checkpoint has changed since it was written."""
    waits: dict[str, WaitingReason] = field(default_factory=dict)
    """Why containers have not been started, by name."""
    volume_files: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The relative paths of the files in each volume of API objects, by the volume's name."""
    exclusive_claims: set[str] = field(default_factory=set)
    """The names of the ReadWriteOncePod claims that the pod has taken for its start."""
    reported: Mapping[str, Any] | None = None
    """The latest status; None: no status has been computed yet."""
    exempt_from_backoff: frozenset[str] = frozenset()
    """Ids of containers whose sandbox was dead when the agent started. As after a kubelet's start, none backs off."""
    broken_sandbox: str = ''
    """The identity of a sandbox that has to be replaced, because its files in memory were deleted."""
    shm_directory: Path | None = None
    """The plain directory that the containers have as /dev/shm; None if it is a tmpfs, or none has started yet."""
    _witnessed: tuple[ContainerRecord, ...] = field(init=False)

    def __post_init__(self) -> None:
        self._witnessed = tuple(witnessed(self.pod, self.paths))

    @property
    def pod(self) -> Obj:
        """The pod object, with the resources that the node has granted."""
        return self.checkpoint.pod

    @property
    def uid(self) -> str:
        return self.checkpoint.uid

    @property
    def key(self) -> str:
        meta = self.pod['metadata']
        return f'{meta["namespace"]}/{meta["name"]}'

    @property
    def handle(self) -> Handle | None:
        return self.checkpoint.handle

    @property
    def address(self) -> str:
        return self.checkpoint.address

    @property
    def own_network(self) -> bool:
        return self.handle is not None and self.handle.own_network

    @property
    def shares_network(self) -> bool:
        """Whether the pod's sandbox is open and uses the network of the machine or of its node."""
        return self.handle is not None and (not self.handle.own_network or bool(self.pod['spec'].get('hostNetwork')))

    @property
    def predates_traced_policies(self) -> bool:
        return self.handle is not None and not self.handle.traced_policies

    @property
    def confined(self) -> bool:
        """Whether the pod's namespace enforces a Pod Security level, or its level is not known yet."""
        return self.checkpoint.level != 'privileged'

    @property
    def has_forbidden_network(self) -> bool:
        """Whether a confined pod got the machine's network without `hostNetwork`, which is all that admission sees."""
        return self.confined and not self.own_network and not self.pod['spec'].get('hostNetwork')

    @property
    def sandbox(self) -> str:
        """Identity of the living sandbox; empty: there is none."""
        handle = self.handle
        return f'{handle.pid}-{handle.start_ticks}' if handle is not None and self.driver.alive(handle) else ''

    @property
    def grace_s(self) -> float | None:
        """The containers' grace period; None if the pod does not have to end, or only its `failure` ends it."""
        seconds = deletion_grace_s(self.pod)
        if seconds is not None:
            return MINIMUM_GRACE_S if self.removed else seconds
        if self.removed:
            return MINIMUM_GRACE_S if self.checkpoint.failure is None else 0.0
        return None

    @property
    def ending(self) -> bool:
        """Whether the pod's containers have to end, for whatever reason."""
        return self.grace_s is not None or self.checkpoint.failure is not None

    @property
    def ended(self) -> bool:
        """Whether the pod's reported phase is Failed or Succeeded."""
        return (self.reported or {}).get('phase') in TERMINAL_PHASES

    @property
    def holds_resources(self) -> bool:
        return not self.ended and (self.checkpoint.failure is None or bool(self.sandbox))

    @property
    def status(self) -> Mapping[str, Any]:
        """The last reported status with the conditions of other writers, or the API's before the first report."""
        own = self.reported or status_of(self.pod)
        others = conditions_of_others(self.pod, own)
        return {**own, 'conditions': [*others, *(own.get('conditions') or ())]} if others else own

    def records(self) -> dict[str, list[ContainerRecord]]:
        """The attempts of each container by name, oldest first."""
        found: dict[str, list[ContainerRecord]] = {}
        for record in self.driver.observe(self.handle) if self.handle is not None else ():
            forgiven = record.id in self.exempt_from_backoff
            found.setdefault(record.name, []).append(
                replace(record, facts=replace(record.facts, backoff_s=0.0)) if forgiven else record
            )
        for told in self._witnessed:
            found[told.name] = with_witnessed(found.get(told.name, []), told)
        return found

    def witness(self, pod: Obj) -> None:
        """Add the attempts in the API's status of the pod. A power cut can take them from the node's own files."""
        self._witnessed = (*witnessed(pod, self.paths), *self._witnessed)

    def take(self, pod: Obj) -> None:
        """Make `pod` the version of the pod that this node runs."""
        # Readiness is saved so that the next agent reports the same transition times.
        changed = pod['spec'] != self.pod['spec'] or is_pod_ready(pod) != is_pod_ready(self.pod)
        # Nothing is saved before there is a sandbox: a pod directory without a checkpoint marks its shim as an orphan.
        self.unsaved |= self.handle is not None and changed
        self.checkpoint = replace(self.checkpoint, pod=pod)

    def end(self, failure: PodFailure) -> None:
        """Fail the pod (eviction, deadline, refused admission), so that no later agent starts it again."""
        if self.checkpoint.failure is None:
            self.checkpoint = replace(self.checkpoint, failure=failure)
            self.unsaved = True

    async def connect(self, port: int, *, client: str = '') -> socket.socket:
        """Connect to a port of the pod; see `RuntimeDriver.connect`. Raises OSError."""
        if self.handle is None:
            raise OSError(errno.EHOSTUNREACH, 'the pod has no sandbox')
        try:
            return await self.driver.connect(self.handle, port, client=client)
        except NetworkError as e:
            raise OSError(errno.ENETUNREACH, str(e)) from e

    async def annotate(self, record: ContainerRecord, changes: Mapping[str, Any]) -> None:
        """Change the facts in an attempt's record, where the next agent finds them. Raises ShimError."""
        if self.handle is not None:
            await self.driver.annotate(self.handle, record.id, changes)
