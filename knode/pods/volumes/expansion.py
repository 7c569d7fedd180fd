"""The node's part in the expansion of a claim: it lets the mounted file system grow, and reports the new capacity.

A resizer first enlarges the PersistentVolume. A node may not watch claims, so like a kubelet it compares the sizes when
it mounts a volume, and at each sync of the pod. The built-in provisioner expands its volumes by itself.
Source: pkg/volume/util/operationexecutor/node_expander.go, pkg/volume/util/resize_util.go, pkg/volume/csi/expander.go.

Irreversible: a file system grows after reads of claim and volume, and not under `readOnly`.
"""

import stat
from functools import partial

import structlog

from kclient.errors import ClientError
from kcore import presence
from kcore.contracts.localvolumes import store_of
from kcore.meta import quantity
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS
from kcore.meta.objects import Obj, annotations_of, get_path, name_of, status_of
from kcore.meta.times import format_time
from knode.localvolumes import disks
from knode.node.errors import ClaimError, NodeError, VolumeError
from knode.pods.csi.errors import CsiError, NotExpandable
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.volumes import claims, local
from knode.pods.volumes.claims import Bound
from knode.pods.volumes.filesystems import as_root

log = structlog.get_logger('knode.volumes')

NOT_REQUIRED = 'volume.kubernetes.io/node-expansion-not-required'
RESIZE_CONDITIONS = frozenset(('Resizing', 'FileSystemResizePending', 'ControllerResizeError', 'NodeResizeError'))
INFEASIBLE = frozenset(('InvalidArgument', 'OutOfRange', 'NotFound'))
"""The gRPC codes with which a driver says that the volume can never have the size."""
IN_USE = 'FailedPrecondition'
"""The gRPC code with which a driver says that it cannot expand a volume while it is in use."""


class ExpansionError(VolumeError):
    """A mounted volume cannot be given the size of its PersistentVolume."""


def size_to_reach(bound: Bound, size_on_node: int) -> str:
    """The size to which the node has to expand a volume now; empty if it has nothing to do."""
    claim = bound.claim
    size = str(bound.persistent['spec']['capacity']['storage'])
    if quantity.value(size) <= size_on_node:
        return ''
    if not _has_steps(claim):
        return size
    allocated = str(get_path(claim, 'status.allocatedResources.storage') or size)
    if _step(claim) in {'NodeResizePending', 'NodeResizeInProgress'}:
        return allocated
    # Each node has to expand a shared volume, also after the first one has reported the new capacity.
    is_shared = 'ReadWriteMany' in claim['spec']['accessModes'] and NOT_REQUIRED not in annotations_of(claim)
    return (
        allocated if is_shared and _is_reported(claim, allocated) and quantity.value(allocated) > size_on_node else ''
    )


def _has_steps(claim: Obj) -> bool:
    """Whether the claim's resizer records the steps of an expansion. Older ones only enlarge the PersistentVolume."""
    return bool(_step(claim) or status_of(claim).get('allocatedResources'))


def _step(claim: Obj) -> str:
    return str(get_path(claim, 'status.allocatedResourceStatuses.storage') or '')


def _capacity(claim: Obj) -> int:
    return quantity.value(get_path(claim, 'status.capacity.storage') or 0)


def _is_reported(claim: Obj, size: str) -> bool:
    return _capacity(claim) >= quantity.value(size) and not _step(claim)


def _finished(claim: Obj, size: str) -> Obj:
    """The change of a claim's status that ends its expansion."""
    status = status_of(claim)
    steps = {name: step for name, step in (status.get('allocatedResourceStatuses') or {}).items() if name != 'storage'}
    conditions = [c for c in status.get('conditions') or () if c['type'] not in RESIZE_CONDITIONS]
    return {
        'capacity': {'storage': size},
        'allocatedResourceStatuses': {'storage': None} if steps else None,
        'conditions': conditions or None,
    }


class Expansions:
    """Expands the CSI and `local` volumes of one pod."""

    def __init__(self, host: NodeServices, state: PodState) -> None:
        self._host = host
        self._state = state
        self._sizes: dict[str, int] = {}
        """The bytes that each volume is known to have on this node, by its name in the pod."""
        self._failed: set[str] = set()
        """The volumes whose expansion has ended with an error."""
        self._ignored: set[str] = set()
        """The volumes that are not expanded while this pod runs, and whose claims are therefore not read again."""

    async def after_mount(self, pod: Obj, volume: Obj, persistent: Obj) -> None:
        """Expand a volume before its pod starts. Raises VolumeError, kclient errors."""
        if self._is_expandable(persistent):  # the claim is read again, because it may have changed during the mount
            await self._expand(volume, await claims.bound_volume(self._host.objects, pod, volume))
        else:
            self._ignored.add(volume['name'])

    async def sync(self, volumes: list[Obj]) -> None:
        """Expand those of the running pod's volumes whose PersistentVolume has grown. A failure becomes an event."""
        pod = self._state.pod
        for volume in volumes:
            name = volume['name']
            if name in self._ignored:
                continue
            try:
                await self._expand(volume, await claims.bound_volume(self._host.objects, pod, volume))
            except ExpansionError as e:
                text = f'NodeExpandVolume.NodeExpandVolume failed for volume "{name}" : {e}'
                self._host.emit(pod, 'Warning', 'VolumeResizeFailed', text)
            except (ClaimError, ClientError) as e:
                log.info('size of volume not checked', volume=name, err=str(e))

    async def _expand(self, volume: Obj, bound: Bound) -> None:
        """Expand a mounted volume if that is due. Raises ExpansionError, kclient errors."""
        name = volume['name']
        claim = bound.claim
        if not self._is_expandable(bound.persistent):
            self._ignored.add(name)
            return
        size = size_to_reach(bound, self._sizes.setdefault(name, _capacity(claim)))
        if get_path(volume, 'persistentVolumeClaim.readOnly'):
            self._ignored.add(name)
            if size:
                self._emit(bound, 'Warning', 'FileSystemResizeFailed', 'failed', 'requested read-only file system')
        if not size or name in self._ignored:
            return

        has_steps = _has_steps(claim) and not _is_reported(claim, size)
        if has_steps:
            claim = await self._report(claim, {'allocatedResourceStatuses': {'storage': 'NodeResizeInProgress'}})
        try:
            await self._grow(volume, bound.persistent, size)
        except (NodeError, OSError) as e:
            if isinstance(e, NotExpandable) and not has_steps:  # no resizer waits for the node
                self._sizes[name] = quantity.value(size)
            else:
                await self._fail(name, claim, size, e)
            return
        self._emit(bound, 'Normal', 'FileSystemResizeSuccessful', 'succeeded', self._host.node_name)
        if not _is_reported(claim, size):
            await self._report(claim, _finished(claim, size))
        self._sizes[name] = quantity.value(size)
        self._failed.discard(name)

    def _is_expandable(self, persistent: Obj) -> bool:
        if self._state.driver.capabilities.simulated or store_of(persistent):
            return False
        return 'local' in persistent['spec'] or ('csi' in persistent['spec'] and self._host.csi is not None)

    async def _grow(self, volume: Obj, persistent: Obj, size: str) -> None:
        """Let a volume's file system grow. A `local` directory and a raw `local` device need nothing."""
        if 'csi' in persistent['spec'] and self._host.csi is not None:
            await self._host.csi.expand(self._state.pod, volume, persistent, quantity.value(size))
            return
        path = self._state.paths.volumes / volume['name']
        if presence.is_symlink(path):  # only a disk is mounted there. A directory may be another node's
            return
        _, found = await local.find(self._host.node_root, persistent)
        if stat.S_ISBLK(found.st_mode) and not claims.is_block(persistent):
            disk = local.disk_of(self._state, persistent, found, read_only=False)
            await as_root(partial(disks.expand, disk, str(path)))

    async def _fail(self, name: str, claim: Obj, size: str, error: Exception) -> None:
        """Record a failure in the claim. Raises ExpansionError, unless the volume only has to stay as it is."""
        code = error.code if isinstance(error, CsiError) else ''
        if _has_steps(claim) and not (isinstance(error, CsiError) and not error.is_final):
            # The resizer takes up a changed request only once the earlier size is marked as infeasible.
            is_outdated = quantity.value(claim['spec']['resources']['requests']['storage']) != quantity.value(size)
            change = {'conditions': self._with_error(claim, error)}
            infeasible = {'allocatedResourceStatuses': {'storage': 'NodeResizeInfeasible'}}
            is_infeasible = code in INFEASIBLE or (is_outdated and name in self._failed)
            self._failed.add(name)
            await self._report(claim, change | infeasible if is_infeasible else change)
        if code != IN_USE:
            raise ExpansionError(str(error)) from error
        self._ignored.add(name)

    def _with_error(self, claim: Obj, error: Exception) -> list[Obj]:
        """The claim's conditions with a NodeResizeError. An earlier one stays as it is."""
        conditions = list(status_of(claim).get('conditions') or ())
        if all(condition['type'] != 'NodeResizeError' for condition in conditions):
            now = format_time(self._host.env.clock.wall())
            text = f'failed to expand pvc with {error}'
            conditions.append({'type': 'NodeResizeError', 'status': 'True', 'lastTransitionTime': now, 'message': text})
        return conditions

    async def _report(self, claim: Obj, status: Obj) -> Obj:
        return await self._host.objects.patch_status(PERSISTENTVOLUMECLAIMS, claim, status)

    def _emit(self, bound: Bound, level: str, reason: str, outcome: str, detail: str) -> None:
        text = f'MountVolume.NodeExpandVolume {outcome} for volume "{name_of(bound.persistent)}" {detail}'
        for obj in (self._state.pod, bound.claim):
            self._host.emit(obj, level, reason, text)
