"""Asks CSI drivers to stage, publish and expand the volumes of pods, and later to unpublish and unstage them.

Each step is recorded on disk before the driver is asked, so that an agent that is killed leaves no volume behind.
Source: pkg/kubelet/volumemanager, pkg/volume/csi, the CSI specification's volume lifecycle.

Irreversible: a volume is unpublished once its pod has ended, or the pod's directory is gone. It is unstaged after that
has succeeded, if no other record has it; a damaged one counts. It leaves `volumesInUse` if no readable record has it;
there a damaged one does not count. Mount points are removed by `rmdir`, which fails on a mount or on files.
"""

import asyncio
import base64
import contextlib
import errno
import json
import os
import weakref
from collections.abc import AsyncIterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Literal, NoReturn

import structlog

from kclient.api import Client
from kclient.errors import ClientError, Forbidden, NotFound
from kcore import routine
from kcore.contracts.csi import attachment_name, unique_name
from kcore.meta.gvk import CSIDRIVERS, NODES, SECRETS, SERVICEACCOUNTS, VOLUMEATTACHMENTS
from kcore.meta.objects import Obj, deleting, get_path, name_of, namespace_of, uid_of
from kcore.statefile import Damaged, read_state, write_state
from knode.localvolumes import trees
from knode.node.config import NodeConfig
from knode.node.errors import NodeError, VolumeError
from knode.node.naming import short_hash
from knode.pods.csi import plan, protocol
from knode.pods.csi.errors import AttachLimitError, CsiError, NotExpandable
from knode.pods.csi.plan import PREFIX, CsiVolume
from knode.pods.csi.plugins import Driver, Plugins
from knode.pods.csi.protocol import EXPAND_VOLUME, NODE, STAGE_UNSTAGE, encode
from knode.runtime.node_root import NodeRoot

log = structlog.get_logger('knode.csi')

VERSION = 2
DATA_FILE = 'vol_data.json'
CALL_TIMEOUT_S = 120.0
ATTACH_PATIENCE_S = 15.0
ATTACH_POLL_S = 0.25
RELEASE_INTERVAL_S = 2.0
RESOURCE_EXHAUSTED = 8
"""The gRPC code in a VolumeAttachment whose node can have no more volumes."""


@dataclass(slots=True)
class VolumeUse:
    """One pod's use of one volume, as it is stored."""

    uid: str
    name: str
    driver: str
    handle: str
    attached: bool
    republish: bool
    staged: bool = False
    published: bool = False
    """Whether the driver may have published the volume. Like `staged`, it is set before the driver is asked."""
    block: bool = False

    @property
    def volume(self) -> str:
        return unique_name(self.driver, self.handle)

    @property
    def target(self) -> str:
        return f'{plan.DEVICES}/publish/{self.name}/{self.uid}' if self.block else plan.target_path(self.uid, self.name)

    @property
    def staging(self) -> str:
        return f'{plan.DEVICES}/staging/{self.name}' if self.block else plan.staging_path(self.driver, self.handle)


def _use_of(csi: CsiVolume) -> VolumeUse:
    republish = bool(csi.setting('requiresRepublish')) and not csi.is_block
    uid = uid_of(csi.pod)
    return VolumeUse(uid, csi.name, csi.driver, csi.handle, csi.needs_attachment, republish, block=csi.is_block)


class CsiVolumes:
    """The CSI volumes that the node's pods use, and the calls that mount and unmount them."""

    def __init__(self, config: NodeConfig, client: Client, root: NodeRoot) -> None:
        self._node = config.name
        self._client = client
        self._env = client.env
        self._root = root
        self._records = config.data_dir / 'csi'
        self._pods = config.data_dir / 'pods'
        self.plugins = Plugins(config.name, client, root)
        self._uses = {use.target: use for use in self._load()}
        self._staged: set[str] = set()
        """The volumes that this agent has staged. The mounts of an earlier one may have ended with the machine."""
        self._locks: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()
        self._reporting = asyncio.Lock()
        self._reported: list[str] | None = None

    def of_pod(self, uid: str) -> list[VolumeUse]:
        return [use for use in self._uses.values() if use.uid == uid]

    async def publish(self, pod: Obj, volume: Obj, persistent: Obj | None) -> tuple[str, bool]:
        """Mount a pod's volume; idempotent. Raises NodeError, OSError and kclient errors.

        Returns its path in the node, and whether the caller has to apply `fsGroup`.
        """
        csi = CsiVolume(pod, volume, persistent)
        with contextlib.suppress(NotFound):
            csi = replace(csi, settings=(await self._client.get(CSIDRIVERS, csi.driver))['spec'])
        csi.check()
        driver = await self.plugins.driver(csi.driver)
        use = _use_of(csi)
        use = self._uses.setdefault(use.target, use)
        await self._report()  # from here on the controller does not detach it
        attachment = await self._attachment(use, csi) if use.attached else {}
        stages = persistent is not None and STAGE_UNSTAGE in driver.capabilities
        capability = csi.capability(driver.capabilities)
        async with self._locks.setdefault(use.volume, asyncio.Lock()):
            if stages:
                await self._stage(driver, use, csi, attachment)
            secrets = await self._secret(csi, 'nodePublishSecretRef')
            context = csi.context()
            (secrets if csi.setting('serviceAccountTokenInSecrets') else context).update(await self._tokens(csi))
            request = encode(
                (1, use.handle),
                (2, attachment),
                (3, use.staging if stages else ''),
                (4, use.target),
                (5, capability),
                (6, int(csi.read_only)),
                (7, secrets),
                (8, context),
            )
            async with self._step(use, 'published'):
                await self._root.make_directory(str(PurePosixPath(use.target).parent))
                await self._write_data(use, use.target, csi.target_data(self._node))
                await self._call(driver, 'NodePublishVolume', request)
        return use.target, csi.gets_group(driver.capabilities)

    async def expand(self, pod: Obj, volume: Obj, persistent: Obj, size_bytes: int) -> None:
        """Let a published volume grow. Raises NodeError, OSError and kclient errors."""
        csi = CsiVolume(pod, volume, persistent)
        use = _use_of(csi)
        driver = await self.plugins.driver(csi.driver)
        if EXPAND_VOLUME not in driver.capabilities:
            raise NotExpandable(f'NodeExpand is not supported by the CSI driver {csi.driver}')
        request = encode(
            (1, use.handle),
            (2, use.target),
            (3, encode((1, size_bytes))),
            (4, use.staging if STAGE_UNSTAGE in driver.capabilities else ''),
            (5, csi.capability(driver.capabilities - {protocol.VOLUME_MOUNT_GROUP})),
            (6, await self._secret(csi, 'nodeExpandSecretRef')),
        )
        async with self._locks.setdefault(use.volume, asyncio.Lock()):
            await self._call(driver, 'NodeExpandVolume', request)

    async def _stage(self, driver: Driver, use: VolumeUse, csi: CsiVolume, attachment: Obj) -> None:
        async with self._step(use, 'staged'):
            if use.volume not in self._staged:
                request = encode(
                    (1, use.handle),
                    (2, attachment),
                    (3, use.staging),
                    (4, csi.capability(driver.capabilities)),
                    (5, await self._secret(csi, 'nodeStageSecretRef')),
                    (6, csi.attributes()),
                )
                await self._root.make_directory(use.staging)
                await self._write_data(use, use.staging, csi.staging_data())
                await self._call(driver, 'NodeStageVolume', request)
                self._staged.add(use.volume)

    async def _write_data(self, use: VolumeUse, path: str, data: Mapping[str, str]) -> None:
        """Write the kubelet's `vol_data.json` beside a file system's mount point. Some drivers read it."""
        if use.block:
            return
        # Pods can write to the directory. A link would lead out of the node's root, and a pipe would block the agent.
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_NONBLOCK
        async with self._root.open(str(PurePosixPath(path).parent)) as parent:
            with trees.opened(f'{parent.pinned}/{DATA_FILE}', flags) as fd:
                os.write(fd, json.dumps(data).encode())

    @contextlib.asynccontextmanager
    async def _step(self, use: VolumeUse, step: Literal['staged', 'published']) -> AsyncIterator[None]:
        """Record a step before it is tried, and take that back if the driver refuses the first attempt."""
        first = not getattr(use, step)
        if first:
            setattr(use, step, True)
            await self._save(use)
        try:
            yield
        except CsiError as e:
            if first and e.is_final:
                setattr(use, step, False)
                await self._save(use)
            raise

    async def unpublish(self, uid: str) -> None:
        """Unmount a pod's volumes, and unstage those that no other pod uses. Raises VolumeError."""
        failures = []
        for use in self.of_pod(uid):
            try:
                async with self._locks.setdefault(use.volume, asyncio.Lock()):
                    await self._undo(use)
            except (NodeError, OSError) as e:
                failures.append(f'UnmountVolume.TearDown failed for volume "{use.name}" : {e}')
        with contextlib.suppress(ClientError):  # `run` repeats it
            await self._report()
        if failures:
            raise VolumeError('; '.join(failures))

    async def _undo(self, use: VolumeUse) -> None:
        if use.published:
            await self._release(use, 'NodeUnpublishVolume', use.target)
            use.published = False
            await self._save(use)
        await self._remove(use.target, levels=2 if use.block else 5)
        if not self._is_staged_for_others(use):
            self._staged.discard(use.volume)
            if use.staged:
                await self._release(use, 'NodeUnstageVolume', use.staging)
            await self._remove(use.staging, levels=1 if use.block else 2)
        self._file(use).unlink(missing_ok=True)
        self._uses.pop(use.target, None)

    def _is_staged_for_others(self, use: VolumeUse) -> bool:
        """Whether another pod may have the volume. A record that could not be read counts as such a use."""
        if any(other.staged and other.volume == use.volume and other is not use for other in self._uses.values()):
            return True
        possible = (replace(use, uid=uid) for uid in self._env.disk.listdir(self._pods))
        return any(one.target not in self._uses and self._env.disk.exists(self._file(one)) for one in possible)

    async def _release(self, use: VolumeUse, method: str, path: str) -> None:
        """Ask the driver to undo a step. Only a success proves that it is undone, and NotFound does not."""
        await self._call(await self.plugins.driver(use.driver), method, encode((1, use.handle), (2, path)))

    async def _remove(self, path: str, *, levels: int) -> None:
        """Remove an unmounted directory, its `vol_data.json` and its empty parents. A driver's files there stay."""
        with contextlib.suppress(FileNotFoundError):
            async with self._root.open(str(PurePosixPath(path).parent)) as parent:
                os.unlink(f'{parent.pinned}/{DATA_FILE}')
        try:
            await self._root.remove_directories([path, *map(str, PurePosixPath(path).parents[: levels - 1])])
        except OSError as e:
            if e.errno not in {errno.ENOTEMPTY, errno.ENOTDIR, errno.EBUSY}:
                raise

    async def run(self) -> NoReturn:
        """Release the volumes of pods that have left the node: they were deleted by force while the driver was away."""
        await self._root.used.wait()
        while True:
            for uid in sorted({use.uid for use in self._uses.values()}):
                if not self._env.disk.exists(self._pods / uid):
                    try:
                        await self.unpublish(uid)
                    except VolumeError as e:
                        log.warning('volume not released', uid=uid, err=str(e))
            try:
                await self._report()
            except ClientError as e:
                log.warning('volumes in use not reported', err=f'{type(e).__name__}: {e}')
            await routine.sleep(RELEASE_INTERVAL_S)

    def report_again(self) -> None:
        """Let the next sweep report the volumes in use. A store that has gone back may have lost the last report."""
        self._reported = None

    async def _report(self) -> None:
        async with self._reporting:
            names = sorted({use.volume for use in self._uses.values() if use.attached})
            if names != self._reported:
                self._reported = None
                change = {'status': {'volumesInUse': names or None}}
                await self._client.patch(NODES, self._node, change, subresource='status')
                self._reported = names

    async def _attachment(self, use: VolumeUse, csi: CsiVolume) -> Obj:
        """Wait for the volume's VolumeAttachment, and return what the attacher has written for the node."""
        name = attachment_name(use.driver, use.handle, self._node)
        error: Obj = {}
        for _ in range(int(ATTACH_PATIENCE_S / ATTACH_POLL_S)):
            with contextlib.suppress(NotFound, Forbidden):  # a node may read it only once it exists
                found = await self._client.get(VOLUMEATTACHMENTS, name)
                if get_path(found, 'status.attached') and not deleting(found):
                    return get_path(found, 'status.attachmentMetadata') or {}
                error = get_path(found, 'status.attachError') or {}
            await asyncio.sleep(ATTACH_POLL_S)
        text = f'timed out waiting for VolumeAttachment {name}: {error.get("message") or "no attacher has attached it"}'
        if error.get('errorCode') == RESOURCE_EXHAUSTED and csi.setting('nodeAllocatableUpdatePeriodSeconds'):
            await self.plugins.update_limit(await self.plugins.driver(use.driver))
            raise AttachLimitError(text)
        raise VolumeError(text)

    async def _secret(self, csi: CsiVolume, field: str) -> dict[str, str]:
        ref = csi.secret(field)
        if ref is None:
            return {}
        data = (await self._client.get(SECRETS, *ref)).get('data') or {}
        return {key: base64.b64decode(value).decode(errors='replace') for key, value in data.items()}

    async def _tokens(self, csi: CsiVolume) -> dict[str, str]:
        """The attribute with the tokens of the pod's service account that the CSIDriver asks for."""
        if csi.is_block:  # a kubelet sends none either
            return {}
        pod = csi.pod
        tokens = {}
        bound = {'apiVersion': 'v1', 'kind': 'Pod', 'name': name_of(pod), 'uid': uid_of(pod)}
        for wanted in (csi.settings or {}).get('tokenRequests') or ():
            audience = wanted.get('audience', '')
            spec = {'audiences': [audience] if audience else [], 'expirationSeconds': wanted.get('expirationSeconds')}
            request = {
                'apiVersion': 'authentication.k8s.io/v1',
                'kind': 'TokenRequest',
                'metadata': {'namespace': namespace_of(pod)},
                'spec': spec | {'boundObjectRef': bound},
            }
            account = pod['spec'].get('serviceAccountName') or 'default'
            answer = await self._client.create(SERVICEACCOUNTS, request, subresource='token', name=account)
            tokens[audience] = answer['status']
        return {f'{PREFIX}/serviceAccount.tokens': json.dumps(tokens)} if tokens else {}

    async def _call(self, driver: Driver, method: str, request: bytes) -> None:
        await protocol.call(self._root, driver.endpoint, NODE + method, request, CALL_TIMEOUT_S)

    def _file(self, use: VolumeUse) -> Path:
        return self._records / f'{short_hash(use.target)}.json'

    async def _save(self, use: VolumeUse) -> None:
        self._env.disk.mkdir(self._records, 0o700)
        record = {'version': VERSION, **asdict(use)}
        await self._env.disk.offload(write_state, self._env.disk, self._file(use), record)

    def _load(self) -> list[VolumeUse]:
        found = []
        names = self._env.disk.listdir(self._records)  # a glob would take an unreadable directory for an empty one
        for path in (self._records / name for name in names if name.endswith('.json')):
            try:
                found.append(VolumeUse(**{k: v for k, v in read_state(self._env.disk, path).items() if k != 'version'}))
            except (Damaged, TypeError) as e:
                log.error('the record of a volume is damaged; its driver will not be asked to unmount it', err=str(e))
        return found
