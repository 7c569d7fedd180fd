"""`kctl backup`: the keys, the store and the volumes of a cluster, in one file."""

import asyncio
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore.contracts.holders import held_path
from kcore.contracts.localvolumes import directory_of
from kcore.env import Env
from kcore.env.disk import read_text
from kcore.meta.objects import Obj, name_of
from knode.localvolumes.store import VolumeStore
from kstore.errors import StoreError
from kubeling.cluster import holdings
from kubeling.cluster.archives.backup import guards
from kubeling.cluster.archives.backup.file import Writer, writing
from kubeling.cluster.archives.backup.volumes import UNUSED, Fleet, Roots, torn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines.keys import SharedKeys
from kubeling.cluster.machines.members import store_client
from kubeling.cluster.machines.plan import plan_of
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.plan import SECRET_KEYS, TOKEN_KEY
from kubeling.cluster.settings.layout import Layout

NOTE_CHARS_MAX = 2000
STORE_ATTEMPTS = 5
"""Attempts to snapshot the store. A member abandons one when the connection breaks, or when its tables must grow."""


@dataclass(slots=True)
class Saved:
    volumes: int = 0
    missing: list[str] = field(default_factory=list)
    """Messages about data that are missing from the backup, or that changed while they were read."""
    notes: list[str] = field(default_factory=list)
    """Warnings that `kctl backup` and `kctl restore` print."""
    images: list[str] = field(default_factory=list)
    """The images that were built or loaded. No backup holds them, and no registry may have them."""


def default_name(layout: Layout, env: Env) -> str:
    """The default file name of a backup. It includes the machine's name, because servers may share a directory."""
    machine = f'-{layout.node_name(1)}' if layout.has_peers else ''
    return f'{layout.context}-{env.clock.wall():%Y%m%d-%H%M%S}{machine}.backup'


def save(layout: Layout, file: Path, passphrase: str, env: Env, *, volumes: bool = True) -> Saved:
    """Write a backup of the cluster to a file. Raises ClusterError, StoreError, OSError."""
    layout.settings.require_own_control_plane('a backup')
    keys = SharedKeys.read(layout.pki, env)
    lost = [name for name in ('ca.crt', 'ca.key', f'{TOKEN_KEY}.key', SECRET_KEYS) if not keys.files.get(name)]
    if lost:
        raise ClusterError(f'{layout.pki / lost[0]} is missing or empty, and a backup without it cannot be restored.')
    head: Obj = {
        'layout': read_text(env.disk, layout.data / 'cluster.json'),
        'keys': keys.files,
        'store': VolumeStore(layout.volumes).id(),
    }
    unread = []
    try:
        head['guards'] = guards.of_cluster(layout, env)
    except (ClusterError, OSError) as e:  # the data are worth a backup all the same
        unread.append(f'The protecting settings of the components are not in the backup: {e}')
    roster = Roster.of(layout, env)
    if roster:
        head['roster'] = roster.model_dump_json()
    with writing(file, head, passphrase, env) as writer:
        if layout.settings.stores:
            asyncio.run(_save_store(layout, writer, env))
        if SharedKeys.read(layout.pki, env) != keys:
            raise ClusterError('the keys were rotated during the backup; repeat it.')
        saved = _save_volumes(layout, writer, env) if volumes else Saved()
        saved.missing += unread
        for sentence in (*saved.missing, *saved.notes):
            writer.begin({'kind': 'note', 'text': sentence[:NOTE_CHARS_MAX]})
            writer.end({})
        for image in saved.images:
            writer.begin({'kind': 'note', 'text': f'It does not hold the image {image}.', 'image': image})
            writer.end({})
    return saved


async def _save_store(layout: Layout, writer: Writer, env: Env) -> None:
    async with store_client(layout, plan_of(layout, env).members().values(), env) as store:
        for attempt in range(1, STORE_ATTEMPTS + 1):
            await store.revision()
            writer.begin({'kind': 'store'})
            try:
                async for chunk in store.snapshot():
                    writer.write(chunk)
            except StoreError as e:
                if attempt == STORE_ATTEMPTS:
                    raise
                writer.end({'error': str(e)})
            else:
                return writer.end({})


def _save_volumes(layout: Layout, writer: Writer, env: Env) -> Saved:
    """Save the volumes. This comes after the objects, so that each volume that they name exists."""
    saved = Saved()
    with closing(Http(load(layout.kubeconfig, env), ())) as http:
        try:
            fleet = Fleet(http)
        except (ApiError, Unreachable) as e:
            return Saved(missing=[f'No volume is in the backup, because the API did not list them: {e}'])
        roots = fleet.roots()
        outcomes = fleet.save([*fleet.volumes.values(), *roots], writer)
        for volume in fleet.volumes.values():
            outcome = outcomes[volume.name]
            if 'error' not in outcome:
                saved.volumes += 1
                saved.missing += torn(volume, outcome)
            elif fleet.is_deleted(volume):
                saved.notes.append(f'Volume {volume} was deleted during the backup.')
            else:
                saved.missing.append(f'Volume {volume} is not in the backup: {outcome["error"]}')
        saved.missing += [f'Volume {name} is not in the backup: it has no LocalVolume' for name in fleet.unlisted]
        _count_hand_made(fleet.hand_made, [(one, outcomes[one.name]) for one in roots], layout, saved)
        paths = (str(path) for volume in fleet.hand_made if (path := held_path(volume)))
        if unused := holdings.never_made(layout.settings, paths):
            writer.begin({'kind': UNUSED, 'paths': unused})
            writer.end({})
        saved.images = fleet.loaded_images()
    return saved


def _count_hand_made(volumes: list[Obj], exports: list[tuple[Roots, Obj]], layout: Layout, saved: Saved) -> None:
    """Count the hand-made volumes that the nodes have sent, and name the others."""
    sent = set[str]()
    failed = set[str]()
    for roots, outcome in exports:
        if 'error' in outcome:
            failed.update(one.name for one in roots.volumes)
            saved.missing += [f'Volume {one} is not in the backup: {outcome["error"]}' for one in roots.volumes]
        else:
            sent.update(one.name for one in roots.sent(outcome))
            saved.missing += torn(roots, outcome)
    for volume in (volume for volume in volumes if name_of(volume) not in failed):
        what = f'{name_of(volume)} ({directory_of(volume) or "not a directory"})'
        if not holdings.is_in_root(volume, layout.settings):
            saved.notes.append(f'The hand-made volume {what} needs a file backup of your own.')
        elif name_of(volume) in sent:
            saved.volumes += 1
        elif holdings.placed(volume) and holdings.is_bound(volume):
            saved.missing.append(f'Volume {what} is not in the backup: its directory is missing')
