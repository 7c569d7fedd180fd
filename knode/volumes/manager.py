"""A pod's volumes: made before its sandbox opens, refreshed while it runs, removed after its last process.

Every volume is a directory (or a file of the host) at `volumes/<name>` in the pod's directory, or leads from there to a
directory in memory. Where the driver can give containers a mount namespace, `mountPath`s are real; elsewhere
`KUBELING_MOUNT_<NAME>` says where a volume is.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import stat
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn

import structlog

from kclient.errors import ClientError
from kcore.meta import quantity
from kcore.meta.gvk import CONFIGMAPS, SECRETS, Resource
from knode.errors import ClaimError, NodeError, VolumeError, os_text
from knode.pods import security
from knode.pods.environment import decode_secret, field_value, resource_value
from knode.pods.host import Host
from knode.pods.model import Obj, containers_of
from knode.pods.state import PodState
from knode.userns import Ids
from knode.volumes import claims, payload
from knode.volumes.payload import File
from knode.volumes.tokens import Tokens
from knode.watches import Ref

log = structlog.get_logger('knode.volumes')

DEFAULT_MODE = 0o644
WATCHED_PERIODS = 10
"""While all mounted objects are watched, they are read again only once in this many sync periods."""
CHECK_S = 60.0
"""The longest pause between two checks of the tokens' age, and between two attempts at a refresh that fails."""
HOST_KINDS: Mapping[str, tuple[Callable[[int], bool], str]] = {
    **dict.fromkeys(('Directory', 'DirectoryOrCreate'), (stat.S_ISDIR, 'a directory')),
    **dict.fromkeys(('File', 'FileOrCreate'), (stat.S_ISREG, 'a file')),
    'Socket': (stat.S_ISSOCK, 'a socket file'),
    'CharDevice': (stat.S_ISCHR, 'a character device'),
    'BlockDevice': (stat.S_ISBLK, 'a block device'),
}
"""`hostPath.type` → what the path has to be."""
CONTENT_KINDS = ('configMap', 'secret', 'downwardAPI', 'projected')
IN_MEMORY = frozenset(('secret', 'downwardAPI', 'projected'))
"""Kinds of volumes that upstream puts on a tmpfs."""


def in_memory(state: PodState) -> dict[str, int]:
    """Directories of `emptyDir` volumes of medium Memory → most bytes; 0: no limit."""
    if not state.driver.capabilities.isolates_fs:
        return {}
    found = {}
    for volume in state.pod['spec'].get('volumes') or ():
        source = volume.get('emptyDir') or {}
        if source.get('medium') == 'Memory':
            found[str(state.paths.volumes / volume['name'])] = quantity.value(source.get('sizeLimit') or '0')
    return found


class Volumes:
    def __init__(self, host: Host, state: PodState) -> None:
        self._host, self._state, self._paths = host, state, state.paths
        self.stale = asyncio.Event()
        """Set when what the volumes say about the pod has changed."""
        self._made = False
        self._writing = asyncio.Lock()
        self._read: dict[Ref, Obj | None] = {}
        """Of what is mounted: metadata, and whether it can change; None: there is no such object."""
        self._tokens = Tokens(host)

    def path(self, name: str) -> Path:
        return self._paths.volumes / name

    async def set_up(self, pod: Obj) -> None:
        """Idempotent. Raises VolumeError with the FailedMount event's text."""
        async with self._writing:
            for volume in pod['spec'].get('volumes') or ():
                try:
                    await self._set_up(pod, volume)
                except ClaimError as e:
                    name = volume['name']
                    which = f'unmounted volumes=[{name}], unattached volumes=[], failed to process volumes=[{name}]'
                    raise VolumeError(f'Unable to attach or mount volumes: {which}: {e}') from e
                except (NodeError, ClientError, OSError) as e:
                    why = os_text(e) if isinstance(e, OSError) else str(e)
                    raise VolumeError(f'MountVolume.SetUp failed for volume "{volume["name"]}" : {why}') from e
            self._made = True
            self._follow()

    def resume(self) -> None:
        """An earlier agent has set them up; who knows what has changed since."""
        self._made = True
        self.stale.set()

    def release(self) -> None:
        """Nobody reads them any more."""
        self._made = False
        self._read.clear()
        self._follow()

    def _follow(self) -> None:
        self._host.objects.follow(self._changeable(), self._told)

    def _changeable(self) -> frozenset[Ref]:
        return frozenset(ref for ref, found in self._read.items() if not (found or {}).get('immutable'))

    def _told(self, ref: Ref, resource_version: str) -> None:
        known = self._read.get(ref)
        if known is None or known['metadata'].get('resourceVersion') != resource_version:
            self.stale.set()

    async def _fetch(self, resource: Resource, name: str, namespace: str) -> Obj | None:
        found = await self._host.objects.read(resource, name, namespace)
        kept = None if found is None else {'metadata': found['metadata'], 'immutable': found.get('immutable')}
        self._read[resource, namespace, name] = kept
        return found

    async def _set_up(self, pod: Obj, volume: Obj) -> None:
        path = self.path(volume['name'])
        gid = self._group(pod)
        if any(k in volume for k in CONTENT_KINDS):
            files = await self.files(pod, volume)
            stamp = self._host.env.new_uid()
            home = path if IN_MEMORY.isdisjoint(volume) else self._in_memory(path)
            await self._host.env.disk.sync_soon(lambda: payload.write(home, files, stamp, gid=gid))
        elif 'hostPath' in volume:
            self._host_path(volume['hostPath'], path)
        elif (name := claims.name_of(pod, volume)) is not None:
            self._host_path(await claims.source(self._host.objects, pod, volume, name), path)
        elif 'emptyDir' in volume or len(volume) == 1:
            self._empty_dir(volume.get('emptyDir') or {}, path, gid)
        else:
            kind = next(k for k in volume if k != 'name')
            raise VolumeError(f'volume type {kind} is not supported by this node')

    def _group(self, pod: Obj) -> int | None:
        """The group of the volumes' files. An ordinary user can give only its own, which containers then get, too."""
        wanted: int | None = (pod['spec'].get('securityContext') or {}).get('fsGroup')
        if wanted is None or os.geteuid() == 0:
            return wanted
        return os.getegid() if self._state.driver.capabilities.ids is Ids.RANGE else None

    def _in_memory(self, path: Path) -> Path:
        """What `path` leads to: a directory in memory, if there is one for it."""
        memory = self._host.memory.directory(self._paths.uid)
        home = memory / path.name if memory else path
        if path.is_dir() and not path.is_symlink():  # an agent without memory has made it, and containers see it
            return path
        if not path.is_symlink() or Path(os.readlink(path)) != home:
            path.unlink(missing_ok=True)
            if memory:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.symlink_to(home)
        return home

    def _empty_dir(self, source: Obj, path: Path, gid: int | None) -> None:
        if str(source.get('medium') or '').startswith('HugePages'):
            raise VolumeError(f'emptyDir medium {source["medium"]} is not supported by this node')
        self._host.env.disk.mkdir(path, 0o777)
        if gid is not None:
            os.chown(path, -1, gid)
        path.chmod(0o777 if gid is None else 0o2777)  # the umask must not narrow it: other users' containers share it

    def _host_path(self, source: Obj, path: Path) -> None:
        target, kind = Path(source['path']), source.get('type') or ''
        if kind == 'DirectoryOrCreate':
            target.mkdir(mode=0o755, parents=True, exist_ok=True)
        elif kind == 'FileOrCreate' and not target.exists():
            target.touch(mode=0o644)
        if kind in HOST_KINDS:
            holds, words = HOST_KINDS[kind]
            if not target.exists() or not holds(target.stat().st_mode):
                raise VolumeError(f'hostPath type check failed: {target} is not {words}')
        elif not target.exists():
            target.mkdir(mode=0o755, parents=True)
        self._host.env.disk.mkdir(path.parent)
        path.unlink(missing_ok=True)
        path.symlink_to(target)

    async def files(self, pod: Obj, volume: Obj) -> dict[str, File]:
        """By relative path: what is in a volume made of API objects."""
        if 'projected' in volume:
            found: dict[str, File] = {}
            mode = int(volume['projected'].get('defaultMode', DEFAULT_MODE))
            for source in volume['projected'].get('sources') or ():
                found |= await self._source(pod, source, mode)
            return found
        kind = next(k for k in CONTENT_KINDS if k in volume)
        return await self._source(pod, {kind: volume[kind]}, int(volume[kind].get('defaultMode', DEFAULT_MODE)))

    async def _source(self, pod: Obj, source: Obj, mode: int) -> dict[str, File]:
        namespace = pod['metadata']['namespace']
        if 'configMap' in source:
            ref = source['configMap']
            found = await self._fetch(CONFIGMAPS, ref['name'], namespace)
            data = {k: v.encode() for k, v in ((found or {}).get('data') or {}).items()}
            data |= {k: decode_secret(v) for k, v in ((found or {}).get('binaryData') or {}).items()}
            return _items(ref, data, found, f'configmap "{ref["name"]}"', mode)
        if 'secret' in source:
            ref = source['secret']
            name = ref.get('secretName') or ref.get('name')
            found = await self._fetch(SECRETS, name, namespace)
            data = {k: decode_secret(v) for k, v in ((found or {}).get('data') or {}).items()}
            return _items(ref, data, found, f'secret "{name}"', mode)
        if 'downwardAPI' in source:
            return self._downward(pod, source['downwardAPI'], mode)
        if 'serviceAccountToken' in source:
            ref = source['serviceAccountToken']
            token = await self._tokens.get(pod, ref.get('audience') or '', int(ref.get('expirationSeconds') or 3600))
            return {payload.check_path(ref['path']): _token_file(pod, token, mode, self._state.driver.capabilities.ids)}
        raise VolumeError(f'projected source {next(iter(source), "")} is not supported by this node')

    def _downward(self, pod: Obj, source: Obj, mode: int) -> dict[str, File]:
        facts = self._host.downward(self._state.address)
        found = {}
        for item in source.get('items') or ():
            if ref := item.get('fieldRef'):
                text = field_value(pod, ref['fieldPath'], facts)
            else:
                ref = item['resourceFieldRef']
                text = resource_value(pod, {}, ref, facts)
            found[payload.check_path(item['path'])] = File(text.encode(), int(item.get('mode', mode)))
        return found

    async def keep_fresh(self) -> NoReturn:
        """Refresh the volumes when a mounted object or the pod's metadata changes, and when a token is due."""
        clock, period_s = self._host.env.clock, self._host.sync_frequency_s
        refreshed_at, complete = clock.monotonic(), True
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(period_s, CHECK_S, self._tokens.due_in_s() or CHECK_S) + 0.001):
                    await self.stale.wait()
            periods = WATCHED_PERIODS if self._host.objects.tells(self._changeable()) else 1
            old = clock.monotonic() >= refreshed_at + periods * period_s
            due = self.stale.is_set() or old or not complete or not self._tokens.due_in_s()
            self.stale.clear()
            if self._made and due:
                refreshed_at, complete = clock.monotonic(), await self.refresh(self._state.pod)

    async def refresh(self, pod: Obj) -> bool:
        """False: a volume failed and keeps its old files. A mounted subPath never changes, as upstream."""
        complete = True
        async with self._writing:
            for volume in pod['spec'].get('volumes') or ():
                if not any(k in volume for k in CONTENT_KINDS):
                    continue
                try:
                    await self._set_up(pod, volume)
                except (NodeError, ClientError, OSError) as e:
                    log.info('volume not refreshed', volume=volume['name'], err=str(e))
                    complete = False
            if self._made:
                self._follow()
        return complete

    async def remove(self) -> None:
        """Unlinks host paths first, so that nothing outside the pod's directory can be reached by the removal."""
        for name in self._host.env.disk.listdir(self._paths.volumes):
            path = self.path(name)
            if path.is_symlink():
                path.unlink()
        self._host.memory.remove(self._paths.uid)


def _token_file(pod: Obj, token: str, mode: int, ids: Ids | None) -> File:
    """Readable by its container alone where one user or group is told. Source: pkg/volume/projected/projected.go."""
    users = {security.merged(pod, c).get('runAsUser') for c, _ in containers_of(pod['spec'])}
    user = users.pop() if len(users) == 1 and ids is not Ids.RANGE else None  # there the file stays root's
    grouped = 'fsGroup' in (pod['spec'].get('securityContext') or {})
    return File(token.encode(), 0o600 if grouped or user is not None else mode, user if os.geteuid() == 0 else None)


def _items(ref: Obj, data: Mapping[str, bytes], found: Any, what: str, mode: int) -> dict[str, File]:
    if found is None:
        if ref.get('optional'):
            return {}
        raise VolumeError(f'{what} not found')
    items = ref.get('items')
    if items is None:
        return {payload.check_path(k): File(v, mode) for k, v in data.items()}
    result = {}
    for item in items:
        if item['key'] not in data:
            if ref.get('optional'):
                continue
            words = (
                'references non-existent secret'
                if what.startswith('secret ')
                else 'configmap references non-existent config'
            )
            raise VolumeError(f'{words} key: {item["key"]}')
        result[payload.check_path(item['path'])] = File(data[item['key']], int(item.get('mode', mode)))
    return result
