"""VolumeSnapshots of the built-in provisioner: one controller binds them to contents, one has the data copied.

Snapshots of other drivers are left to upstream's snapshot controller.
Source of names: kubernetes-csi/external-snapshotter.

Irreversible: a snapshot's content or files are deleted after reads of the snapshot and of the content with its policy,
and a list in which no claim waits for it.
"""

import contextlib
from collections.abc import Iterable
from datetime import UTC, datetime

from kclient.confirm import confirm_version, read
from kclient.errors import AlreadyExists
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.localstorage.stores import (
    RETRY,
    VolumeRefusal,
    discard,
    hand_over,
    is_ready,
    order,
    set_finalizer,
    spare,
)
from kcontrol.paging import list_in_pages
from kcore.contracts.localvolumes import DRIVER, LOCALVOLUMES
from kcore.contracts.localvolumes import SNAPSHOTCONTENTS as CONTENTS
from kcore.meta import quantity
from kcore.meta.gvk import PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, Resource
from kcore.meta.objects import (
    Obj,
    annotations_of,
    deleting,
    finalizers_of,
    get_path,
    key_of,
    name_of,
    namespace_of,
    status_of,
    uid_of,
)
from kcore.meta.times import format_time

GROUP = CONTENTS.group
SNAPSHOTS = Resource(GROUP, 'v1', 'volumesnapshots', 'VolumeSnapshot', optional=True)
CLASSES = Resource(GROUP, 'v1', 'volumesnapshotclasses', 'VolumeSnapshotClass', namespaced=False, optional=True)
DEFAULT_MARK = 'snapshot.storage.kubernetes.io/is-default-class'
FINALIZER = 'storage.kubeling.dev/snapshot'
TORN = 'SourceChanged', 'the source was written to during the copy, so its files are not all of the same moment'
NS = 10**9


def data_of_claim(c: Ctx, key: str) -> Obj:
    """The LocalVolume of a claim. Raises VolumeRefusal."""
    claim = c.get(PERSISTENTVOLUMECLAIMS, key)
    if claim is None or deleting(claim):
        raise VolumeRefusal(f'PersistentVolumeClaim {key} {"is being deleted" if claim else "was not found"}')
    volume = c.get(PERSISTENTVOLUMES, claim['spec'].get('volumeName') or '')
    if volume is None or get_path(volume, 'spec.claimRef.uid') != uid_of(claim):
        raise VolumeRefusal(f'PersistentVolumeClaim {key} is not bound yet')
    return _data(c, name_of(volume))


def data_of_snapshot(c: Ctx, key: str) -> Obj:
    """The LocalVolume of a VolumeSnapshot. Raises VolumeRefusal."""
    snapshot = c.get(SNAPSHOTS, key)
    if snapshot is None:
        raise VolumeRefusal(f'VolumeSnapshot {key} was not found')
    content = c.get(CONTENTS, _content_name(snapshot))
    if content is None or not _is_for(content, snapshot) or not status_of(content).get('readyToUse'):
        raise VolumeRefusal(f'VolumeSnapshot {key} is not ready to use')
    return _data(c, _handle(content))


def _data(c: Ctx, name: str) -> Obj:
    local = c.get(LOCALVOLUMES, name)
    if local is None or not is_ready(local):
        raise VolumeRefusal(f'{name} is not a volume or snapshot of the provisioner {DRIVER}')
    return local


def _content_name(snapshot: Obj) -> str:
    return get_path(snapshot, 'spec.source.volumeSnapshotContentName') or f'snapcontent-{uid_of(snapshot)}'


def _snapshot_key(content: Obj) -> str:
    ref = content['spec']['volumeSnapshotRef']
    return f'{ref.get("namespace")}/{ref.get("name")}'


def _is_for(content: Obj, snapshot: Obj) -> bool:
    uid = get_path(content, 'spec.volumeSnapshotRef.uid')
    return _snapshot_key(content) == key_of(snapshot) and uid in (None, '', uid_of(snapshot))


def _handle(content: Obj) -> str:
    """The name of the LocalVolume behind a VolumeSnapshotContent."""
    return get_path(content, 'spec.source.snapshotHandle') or f'snapshot-{uid_of(content)}'


async def _fail(c: Ctx, r: Resource, obj: Obj, refusal: VolumeRefusal) -> Result:
    if get_path(obj, 'status.error.message') != str(refusal):
        error = {'message': str(refusal), 'time': format_time(c.now())}
        await c.patch_status(r, obj, status_of(obj) | {'readyToUse': False, 'error': error})
        c.event(obj, 'Warning', 'SnapshotCreationFailed', str(refusal))
    return RETRY


@controller(
    'volumesnapshot',
    primary=SNAPSHOTS,
    watches=[
        Watching(CONTENTS, lambda _, old, new: (_snapshot_key(x) for x in (old, new) if x)),
        *(Watching(r, no_keys) for r in (CLASSES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, LOCALVOLUMES)),
    ],
)
async def bind(c: Ctx, key: str) -> Result | None:
    snapshot = c.get(SNAPSHOTS, key)
    if snapshot is None:
        return None
    if deleting(snapshot):
        return await _release(c, snapshot) if FINALIZER in finalizers_of(snapshot) else None
    content = c.get(CONTENTS, _content_name(snapshot))
    try:
        if content is None:
            await _create_content(c, snapshot)
        elif content['spec']['driver'] == DRIVER:
            await _follow(c, snapshot, content)
    except VolumeRefusal as e:
        return await _fail(c, SNAPSHOTS, snapshot, e)
    return None


async def _create_content(c: Ctx, snapshot: Obj) -> None:
    source = get_path(snapshot, 'spec.source.persistentVolumeClaimName')
    key = f'{namespace_of(snapshot)}/{source}'
    named = snapshot['spec'].get('volumeSnapshotClassName')
    volume = c.get(PERSISTENTVOLUMES, get_path(c.get(PERSISTENTVOLUMECLAIMS, key) or {}, 'spec.volumeName') or '')
    if get_path(volume or {}, 'spec.csi') or (c.get(CLASSES, named or '') or {}).get('driver', DRIVER) != DRIVER:
        return
    if not source or status_of(snapshot).get('boundVolumeSnapshotContentName'):
        raise VolumeRefusal(f'VolumeSnapshotContent {_content_name(snapshot)} was not found')
    local = data_of_claim(c, key)
    chosen = _class(c, named)
    snapshot = await set_finalizer(c, SNAPSHOTS, snapshot, FINALIZER, present=True)
    await c.patch(SNAPSHOTS, snapshot, {'spec': {'volumeSnapshotClassName': name_of(chosen)}})
    ref = {field: snapshot['metadata'][field] for field in ('namespace', 'name', 'uid')}
    spec = {
        'driver': DRIVER,
        'deletionPolicy': chosen['deletionPolicy'],
        'volumeSnapshotClassName': name_of(chosen),
        'source': {'volumeHandle': name_of(local)},
        'sourceVolumeMode': 'Filesystem',
        'volumeSnapshotRef': {'apiVersion': SNAPSHOTS.api_version, 'kind': SNAPSHOTS.kind, **ref},
    }
    with contextlib.suppress(AlreadyExists):
        await c.client.create(CONTENTS, {'metadata': {'name': _content_name(snapshot)}, 'spec': spec})


def _class(c: Ctx, name: str | None) -> Obj:
    """The named class, or else the newest default one."""
    ours = (x for x in c.list(CLASSES) if x['driver'] == DRIVER)
    found = [x for x in ours if (name_of(x) == name if name else annotations_of(x).get(DEFAULT_MARK) == 'true')]
    if not found:
        raise VolumeRefusal(
            f'VolumeSnapshotClass {name} was not found' if name else f'{DRIVER} has no default VolumeSnapshotClass'
        )
    return max(found, key=lambda x: x['metadata']['creationTimestamp'])


async def _follow(c: Ctx, snapshot: Obj, content: Obj) -> None:
    """Complete a snapshot's binding to its content, and copy the content's status."""
    if not _is_for(content, snapshot):
        raise VolumeRefusal(f'VolumeSnapshotContent {name_of(content)} is bound to another snapshot')
    snapshot = await set_finalizer(c, SNAPSHOTS, snapshot, FINALIZER, present=True)
    if not get_path(content, 'spec.volumeSnapshotRef.uid'):
        await c.patch(CONTENTS, content, {'spec': {'volumeSnapshotRef': {'uid': uid_of(snapshot)}}})
    theirs = status_of(content)
    status: Obj = {'boundVolumeSnapshotContentName': name_of(content), 'readyToUse': bool(theirs.get('readyToUse'))}
    if status['readyToUse']:
        status['creationTime'] = format_time(datetime.fromtimestamp(theirs['creationTime'] // NS, UTC))
        status['restoreSize'] = quantity.format(theirs['restoreSize'], 'BinarySI')
    elif 'error' in theirs:
        status['error'] = theirs['error']
    if await c.patch_status(SNAPSHOTS, snapshot, status) and status['readyToUse']:
        c.event(snapshot, 'Normal', 'SnapshotReady', f'Snapshot {key_of(snapshot)} is ready to use.')
        if status_of(c.get(LOCALVOLUMES, _handle(content)) or {}).get('torn'):
            c.event(snapshot, 'Warning', *TORN)


async def _release(c: Ctx, snapshot: Obj) -> Result | None:
    wanted = {'apiGroup': GROUP, 'kind': SNAPSHOTS.kind, 'name': name_of(snapshot)}
    async for claim in list_in_pages(c.client, PERSISTENTVOLUMECLAIMS, namespace_of(snapshot)):
        if claim['spec'].get('dataSource') == wanted and not claim['spec'].get('volumeName'):
            c.event(
                snapshot, 'Warning', 'SnapshotDeletePending', f'claim {name_of(claim)} has yet to be restored from it'
            )
            return RETRY
    content = await read(c.client, CONTENTS, _content_name(snapshot))  # the cache may lack a change of its policy
    if content is not None and _is_for(content, snapshot) and content['spec']['deletionPolicy'] == 'Delete':
        await c.delete(CONTENTS, content)
    await set_finalizer(c, SNAPSHOTS, snapshot, FINALIZER, present=False)
    return None


def _by_handle(content: Obj) -> Iterable[str]:
    return (_handle(content),)


def _contents_of(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return map(name_of, c.indexed(CONTENTS, _by_handle, name_of(new or old or {})))


@controller(
    'volumesnapshotcontent',
    primary=CONTENTS,
    watches=[
        Watching(LOCALVOLUMES, _contents_of),
        Watching(SNAPSHOTS, lambda _, old, new: (_content_name(new or old or {}),)),
    ],
)
async def keep_content(c: Ctx, key: str) -> Result | None:
    content = c.get(CONTENTS, key)
    if content is None or content['spec']['driver'] != DRIVER:
        return None
    if deleting(content):
        return await _delete_content(c, content)
    content = await set_finalizer(c, CONTENTS, content, FINALIZER, present=True)
    try:
        await _take(c, content)
    except VolumeRefusal as e:
        return await _fail(c, CONTENTS, content, e)
    return None


async def _take(c: Ctx, content: Obj) -> None:
    handle = _handle(content)
    volume = get_path(content, 'spec.source.volumeHandle')
    local = c.get(LOCALVOLUMES, handle)
    taken_at = status_of(content).get('creationTime')
    if local is None and volume:
        spec = _data(c, volume)['spec']
        await order(
            c,
            handle,
            spec['store'],
            spec['nodeName'],
            new=not taken_at,
            snapshot=True,
            source=volume,
            size=spec['size'],
            owner=_snapshot_key(content),
        )
    elif local is None or not local['spec'].get('snapshot'):
        raise VolumeRefusal(f'{DRIVER} has no snapshot {handle}')
    else:
        error = status_of(local).get('error')
        if error:
            raise VolumeRefusal(f'node {local["spec"]["nodeName"]}: {error}')
        elif is_ready(local):
            status = {'readyToUse': True, 'snapshotHandle': handle, 'restoreSize': local['spec']['size']}
            await c.patch_status(
                CONTENTS, content, status | {'creationTime': taken_at or int(c.now().timestamp()) * NS}
            )
            await hand_over(c, local)


async def _delete_content(c: Ctx, content: Obj) -> Result | None:
    ref = content['spec']['volumeSnapshotRef']
    snapshot = await read(c.client, SNAPSHOTS, ref.get('name', ''), ref.get('namespace', ''))
    if snapshot is not None and _is_for(content, snapshot):
        return None
    local = await read(c.client, LOCALVOLUMES, _handle(content))  # it may have been created a moment ago
    if local is not None:
        await confirm_version(c.client, CONTENTS, content)
        doomed = content['spec']['deletionPolicy'] == 'Delete' and local['spec'].get('snapshot')
        if not doomed:
            await spare(c, local)
        elif not await discard(c, local):
            return RETRY
        await hand_over(c, local)
    await set_finalizer(c, CONTENTS, content, FINALIZER, present=False)
    return None
