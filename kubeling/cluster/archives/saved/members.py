"""Fills the store of a new cluster. This imports much, so `kubeling.cluster.archives.saved.start` does it in a fork."""

import asyncio
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import orjson

from kapi.storage.cache import RELEASE_PREFIX
from kapi.storage.compression import compressed
from kapi.storage.encryption import ENCRYPTED_PREFIXES, KeyFile
from kcore.env import Env
from kstore.command import Action, Command
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.ops import backup
from kstore.raft.messages import Entry, EntryKind
from kstore.state.fsm import StoreFsm
from kubeling.cluster.archives.saved.adaptation import AdaptedObjects, TargetCluster
from kubeling.cluster.archives.saved.consent import Inspector
from kubeling.cluster.archives.saved.file import SavedFile
from kubeling.cluster.archives.saved.files import names_of_nodes
from kubeling.cluster.archives.saved.index import AddressRanges
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.plan import SECRET_KEYS, ClusterPlan
from kubeling.cluster.settings.layout import Layout


def create(
    file: SavedFile, layout: Layout, store: tuple[str, Path], *, inspector: Inspector | None, folder: Path, env: Env
) -> set[str]:
    """Make the cluster's keys, and its store members in `folder`. Returns the keys of the pods that were Ready.

    store: the id and the directory of the volume store. Raises ClusterError, OSError.
    """
    place = TargetCluster(
        AddressRanges.of(layout),
        names_of_nodes(layout),
        layout.settings.simulated_nodes,
        *store,
        Authority(layout.pki, env),
    )
    copy = AdaptedObjects(file, place, inspector, env)
    ClusterPlan(layout, env).prepare()
    sealer = KeyFile(layout.pki / SECRET_KEYS, env).sealer()

    def puts() -> Iterator[tuple[bytes, bytes]]:
        yield (
            f'{RELEASE_PREFIX}choice'.encode(),
            orjson.dumps({'metadata': {'name': 'choice'}, **asdict(file.index.choice)}),
        )
        while copy.values:
            key, value = copy.values.popitem()
            stored = compressed(value)
            yield key.encode(), sealer.seal(key, stored) if key.startswith(ENCRYPTED_PREFIXES) else stored

    asyncio.run(_make_members(layout, puts(), file.index.revision, folder, env))
    return copy.ready


async def _make_members(
    layout: Layout, puts: Iterator[tuple[bytes, bytes]], revision: int, folder: Path, env: Env
) -> None:
    """Create the directories of the store's members with these keys and values.

    Resource versions go on above the saved `revision`, because objects and volumes may refer to earlier ones.
    """
    fsm = StoreFsm(Engine(MemoryBackend()))
    snapshot = folder / 'snapshot'
    fsm.store.revision += revision
    for index, put in enumerate(puts, 1):
        fsm.apply([Entry(backup.RESTORED_TERM, index, EntryKind.NORMAL, Command(Action.PUT, put).encode())])
        fsm.publish()
    await backup.save(fsm.snapshot(), snapshot, env)
    fsm.close()
    members = tuple(range(1, layout.settings.stores + 1))
    for n in members:
        await backup.restore(snapshot, folder / layout.store_data(n).name, members, env, bump=1)
