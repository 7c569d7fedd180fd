"""A pod's volumes: made before its sandbox opens, refreshed while it runs, removed after its last process.

Every volume is a directory (or a file of the host) at `volumes/<name>` in the pod's directory, or leads from there to a
directory in memory or a block device. Where the driver can give containers a mount namespace, `mountPath`s are real;
elsewhere `KUBELING_MOUNT_<NAME>` says where a volume is.

Irreversible: the removal only unlinks links. Disks, exports and CSI mounts exist only in other mount namespaces, so it
cannot reach them.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import NoReturn

import structlog

from kclient.errors import ClientError
from kcore import presence, routine
from kcore.contracts.pace import MISSING_VOLUME, MOUNT_RETRY_MAX_S, first_sync_after
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.restarts import restart_policy
from knode.node.errors import ClaimError, NodeError, VolumeAffinityError, VolumeError, os_text
from knode.pods.csi.errors import AttachLimitError
from knode.pods.host import NodeServices
from knode.pods.model import PodFailure
from knode.pods.state import PodState
from knode.pods.volumes import claims, held, nesting, sharing
from knode.pods.volumes.certificates import PodCertificates
from knode.pods.volumes.expansion import ExpansionError, Expansions
from knode.pods.volumes.filesystems import FileSystem
from knode.pods.volumes.mountable import CONTENT_KINDS
from knode.pods.volumes.tokens import Tokens
from knode.pods.volumes.types.table import TYPES
from knode.pods.volumes.types.volume import Volume, volumes_used_as
from knode.pods.watches import Ref

log = structlog.get_logger('knode.volumes')

WATCHED_PERIODS = 10
"""While all mounted objects are watched, they are read again only once in this many sync periods."""
CHECK_S = 60.0
"""The longest pause between two checks of the tokens' age, and between two attempts at a refresh that fails."""
ATTACH_LIMIT_S = 123.0
"""How long a pod waits for its volumes before it fails on a node that can attach no more, as in the kubelet."""


class Volumes:
    """Sets up, refreshes and removes the volumes of one pod."""

    def __init__(self, host: NodeServices, state: PodState, wake: Callable[[], None] = lambda: None) -> None:
        """wake:  called when a volume that could not be set up may be possible now, or the sandbox is broken."""
        self._host = host
        self._state = state
        self._paths = state.paths
        self._wake = wake
        self.stale = asyncio.Event()
        """Set when the volumes have to be refreshed, because the pod or a mounted object has changed."""
        self._made = False
        self._writing = asyncio.Lock()
        self._read: dict[Ref, Obj | None] = {}
        """The metadata and mutability of each mounted object; None for an object that does not exist."""
        self._listed: dict[Resource, list[Obj]] = {}
        """The lists that the current pass over the volumes has read."""
        self._tokens = Tokens(host)
        self._certificates = PodCertificates(host, self._on_certificate)
        self._unwritten: dict[Path, Callable[[Path], object]] = {}
        self.file_systems: dict[Path, FileSystem] = {}
        """The disks and NFS exports that a new sandbox has to mount, by the volume's path."""
        self._expansions = Expansions(host, state)
        self._began_at = host.env.clock.monotonic()
        self._sizes: dict[str, int] = {}
        self._nested: dict[str, set[str]] = {}
        self._synced_at = host.env.clock.monotonic()
        self._next_sync: asyncio.TimerHandle | None = None
        """At Kubernetes' pace, the timer for which a change of a mounted object waits."""
        self._retry_at = 0.0
        self._retry_s = MISSING_VOLUME.seconds

    def path(self, name: str) -> Path:
        return self._paths.volumes / name

    async def set_up(self, pod: Obj) -> None:
        """Set up the pod's volumes; idempotent. Raises VolumeError with the FailedMount event's text."""
        used = _used(pod)
        devices = volumes_used_as(pod, 'volumeDevices')
        await self._leave_view()  # it may still hold the disks and the memory of the previous sandbox
        await self._update_view()  # a host path may lie in it
        async with self._setting_up(pod):
            for volume in pod['spec'].get('volumes') or ():
                name = volume['name']
                try:
                    await self._set_up(pod, volume, used)
                    if name in devices and not claims.name_of(pod, volume):
                        raise ClaimError(f'volume {name} has volumeMode Filesystem, but is specified in volumeDevices')
                except (NodeError, ClientError, OSError) as e:
                    if isinstance(e, AttachLimitError):
                        self._reject_if_overdue(name)
                    if name in used:
                        if self._host.is_paced and any(kind in volume for kind in CONTENT_KINDS):
                            self._back_off()
                        raise VolumeError(_failure(name, e)) from e
                    log.info('unused volume not set up', volume=name, err=str(e))  # a kubelet does not even try
            self._made = True
            self._follow()

    def _reject_if_overdue(self, name: str) -> None:
        """Fail a pod that waits for an attachment beyond the node's limit, so that its controller replaces it."""
        if self._host.env.clock.monotonic() >= self._began_at + ATTACH_LIMIT_S:
            reason = 'VolumeAttachmentLimitExceeded'
            text = f'Node has reached its volume attachment limit, rejecting pod. unattached volumes=[{name}]'
            self._host.emit(self._state.pod, 'Warning', reason, text)
            self._state.end(PodFailure(reason, f'Pod was rejected: {text}'))

    def _back_off(self) -> None:
        if not self.back_off_s():  # an early attempt, as after a change of the pod, does not prolong the pause
            self._retry_at = self._host.env.clock.monotonic() + self._retry_s
            self._retry_s = min(2 * self._retry_s, MOUNT_RETRY_MAX_S)

    def back_off_s(self) -> float:
        """At Kubernetes' pace, the time until a volume that has failed is tried again; otherwise 0."""
        return 0.0 if self._made else max(0.0, self._retry_at - self._host.env.clock.monotonic())

    async def fill(self) -> None:
        """Mount and write the volumes that a new sandbox holds. Raises VolumeError."""
        async with self._writing:
            while self.file_systems:
                path, file_system = self.file_systems.popitem()
                try:
                    await file_system.mount_in_sandbox(self._state)
                except (VolumeError, OSError) as e:
                    raise VolumeError(_failure(path.name, e)) from e
            while self._unwritten:
                path, write = self._unwritten.popitem()
                try:
                    inside = held.reach(self._state, path)
                    if inside is None:
                        raise VolumeError(f'MountVolume.SetUp failed for volume "{path.name}" : the sandbox is gone')
                    await self._host.env.disk.sync_soon(write, inside)
                except OSError as e:
                    raise VolumeError(f'MountVolume.SetUp failed for volume "{path.name}" : {os_text(e)}') from e
        self._join_view()
        await self._update_view()

    def _join_view(self) -> None:
        if self._host.volume_view is not None:
            self._host.volume_view.add(self._host, self._state)

    async def _update_view(self) -> None:
        if self._host.volume_view is not None:
            await self._host.volume_view.update(self._host, self._state)

    async def _leave_view(self) -> None:
        if self._host.volume_view is not None:
            await self._host.volume_view.remove(self._state.uid)

    def resume(self) -> None:
        """Take over the volumes that a previous agent set up. Their sources may have changed since."""
        self._made = True
        self._join_view()
        self.stale.set()

    def release(self) -> None:
        """Stop following the volumes' sources, because no container reads them any more."""
        self._made = False
        self._cancel_sync()
        self._read.clear()
        self._unwritten.clear()
        self._certificates.close()
        self._follow()

    def _follow(self) -> None:
        self._host.objects.follow(self._changeable(), self._on_change)

    def _changeable(self) -> frozenset[Ref]:
        return frozenset(ref for ref, found in self._read.items() if not (found or {}).get('immutable'))

    def _on_change(self, ref: Ref, resource_version: str) -> None:
        known = self._read.get(ref)
        if known is not None and known['metadata'].get('resourceVersion') == resource_version:
            return
        if not self._host.is_paced:
            self.stale.set()
        elif self._next_sync is None:
            env = self._host.env
            now = env.clock.monotonic()
            due = first_sync_after(now, self._synced_at, self._host.sync_frequency_s, env.rng)
            self._next_sync = asyncio.get_running_loop().call_later(due - now, self.stale.set)

    async def sync(self) -> None:
        """Apply the changes that wait for the pod's next sync. A kubelet starts each container within one."""
        self._synced_at = self._host.env.clock.monotonic()
        if self._next_sync is not None and not await self.refresh(self._state.pod):
            self.stale.set()

    def _cancel_sync(self) -> None:
        if self._next_sync is not None:
            self._next_sync.cancel()
            self._next_sync = None

    def _on_certificate(self) -> None:
        if self._made:
            self.stale.set()
        else:
            self._wake()

    @contextlib.asynccontextmanager
    async def _setting_up(self, pod: Obj) -> AsyncIterator[None]:
        """The scope of one pass over the pod's volumes."""
        async with self._writing:
            self._nested = nesting.mount_points(pod['spec'])
            try:
                yield
            finally:
                self._listed.clear()

    async def _fetch_all(self, resource: Resource) -> list[Obj]:
        self._read[resource, '', ''] = None
        if resource not in self._listed:
            self._listed[resource] = await self._host.objects.read_all(resource)
        return self._listed[resource]

    async def _fetch(self, resource: Resource, name: str, namespace: str) -> Obj | None:
        found = await self._host.objects.read(resource, name, namespace)
        kept = None if found is None else {'metadata': found['metadata'], 'immutable': found.get('immutable')}
        self._read[resource, namespace, name] = kept
        return found

    async def _set_up(self, pod: Obj, spec: Obj, used: set[str]) -> None:
        volume = Volume(
            self._host,
            self._state,
            pod,
            spec,
            self._fetch,
            self._fetch_all,
            self._tokens,
            self._certificates,
            self._unwritten,
            self._sizes,
            self._nested,
            self.file_systems,
            self._expansions,
            spec['name'] in used,
        )
        if volume.type not in TYPES:
            raise VolumeError(f'volume type {volume.type} is not supported by this node')
        await TYPES[volume.type](volume)

    async def keep_fresh(self) -> NoReturn:
        """Refresh the volumes when a mounted object or the pod's metadata changes, and when a token is due.

        Each turn also expands the volumes whose PersistentVolume has grown, and completes the node's view of volumes.
        """
        clock = self._host.env.clock
        period_s = self._host.sync_frequency_s
        refreshed_at = clock.monotonic()
        complete = True
        lost = False
        while True:
            with contextlib.suppress(TimeoutError):
                async with routine.timeout(min(period_s, CHECK_S, self._tokens.due_in_s() or CHECK_S) + 0.001):
                    await self.stale.wait()
            periods = WATCHED_PERIODS if self._host.objects.is_watching(self._changeable()) else 1
            old = clock.monotonic() >= refreshed_at + periods * period_s
            due = self.stale.is_set() or old or not complete or self._republished() or not self._tokens.due_in_s()
            self.stale.clear()
            lost = self._made and (self._has_lost_memory() or lost)
            if self._made and (due or lost):
                refreshed_at = clock.monotonic()
                complete = await self.refresh(self._state.pod)
            if lost and complete:
                lost = False
                self._after_loss()
            if self._made:
                await self._update_view()
            await self._expand()

    async def _expand(self) -> None:
        pod = self._state.pod
        claimed = [volume for volume in pod['spec'].get('volumes') or () if claims.name_of(pod, volume)]
        async with self._writing:  # a driver must not be asked to expand what it has unpublished
            if claimed and self._made:
                used = _used(pod)
                await self._expansions.sync([volume for volume in claimed if volume['name'] in used])

    def _republished(self) -> set[str]:
        """The names of the volumes whose CSI driver wants to publish them again and again."""
        uses = self._host.csi.of_pod(self._state.uid) if self._host.csi is not None and self._made else ()
        targets = {use.target for use in uses if use.republish}
        if not targets:
            return set()
        names = (volume['name'] for volume in self._state.pod['spec']['volumes'])
        return {name for name in names if sharing.in_node(self._host, self._state, name) in targets}

    def _has_lost_memory(self) -> bool:
        """Whether the pod's files in the machine's memory were deleted. Its /etc/hosts and /dev/shm are among them."""
        return self._host.memory.has_vanished(self._state.uid) or bool(held.lost_volumes(self._state))

    def _after_loss(self) -> None:
        """Ask for a new sandbox, as after a reboot.

        The containers' mounts still lead to the deleted files, and init containers have to fill an `emptyDir` again.
        """
        state = self._state
        is_mounted = any(r.running and r.facts.mounts for attempts in state.records().values() for r in attempts)
        spec = state.pod['spec']
        needs_sandbox = is_mounted or bool(held.empty_dir_paths(state))
        if needs_sandbox and any(restart_policy(spec, c) == 'Never' for c in spec['containers']):
            outcome = 'Only a new pod gets them again'
        elif needs_sandbox:
            outcome = 'Its containers are restarted'
            state.broken_sandbox = state.sandbox
            self._wake()
        else:
            outcome = 'They were written again'
        text = "The pod's files in the machine's memory were deleted, as systemd does at a logout"
        self._host.emit(state.pod, 'Warning', 'VolumesLost', f'{text}. {outcome}')

    async def refresh(self, pod: Obj) -> bool:
        """Rewrite the volumes.

        False if one failed and keeps its old files. As upstream, a mounted subPath never changes.
        """
        self._synced_at = self._host.env.clock.monotonic()
        self._cancel_sync()
        complete = True
        async with self._setting_up(pod):
            used = _used(pod)
            # An ephemeral container may be the first to use a volume.
            others = self._republished() | (used & sharing.left_out(self._state)) | held.lost_volumes(self._state)
            for volume in pod['spec'].get('volumes') or ():
                if not any(k in volume for k in CONTENT_KINDS) and volume['name'] not in others:
                    continue
                try:
                    await self._set_up(pod, volume, used)
                except (NodeError, ClientError, OSError) as e:
                    log.info('volume not refreshed', volume=volume['name'], err=str(e))
                    complete = False
            if self._made:
                self._follow()
        return complete

    async def unpublish(self) -> None:
        """Take the volumes of a pod that has ended out of the node's view, and have CSI drivers unmount theirs.

        Raises VolumeError, so that the pod's deletion waits, unless the API has forgotten the pod already.
        """
        self._certificates.close()
        await self._leave_view()
        if self._host.csi is None or not self._host.csi.of_pod(self._state.uid):
            return
        self.release()
        try:
            async with self._writing:
                await self._host.csi.unpublish(self._state.uid)
        except VolumeError as e:
            if not self._state.removed:
                self._host.emit(self._state.pod, 'Warning', 'FailedUnMount', str(e))
                raise

    async def remove(self) -> None:
        """Remove the pod's volumes. Host paths are unlinked first, so that nothing outside its directory is deleted."""
        await self._leave_view()
        for name in self._host.env.disk.listdir(self._paths.volumes):
            path = self.path(name)
            if presence.is_symlink(path):
                path.unlink()
        self._host.memory.remove(self._paths.uid)


def _used(pod: Obj) -> set[str]:
    return volumes_used_as(pod, 'volumeMounts', 'volumeDevices')


def _failure(name: str, error: Exception) -> str:
    if isinstance(error, VolumeAffinityError):
        return f'MountVolume.NodeAffinity check failed for volume "{error}" : no matching NodeSelectorTerms'
    if isinstance(error, ExpansionError):
        return f'MountVolume.Setup failed while expanding volume for volume "{name}" : {error}'
    if isinstance(error, ClaimError):
        which = f'unmounted volumes=[{name}], unattached volumes=[], failed to process volumes=[{name}]'
        return f'Unable to attach or mount volumes: {which}: {error}'
    return f'MountVolume.SetUp failed for volume "{name}" : {os_text(error) if isinstance(error, OSError) else error}'
