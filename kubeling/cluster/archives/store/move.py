"""`kctl store move`: stop the API servers, copy, compare, and save the layout with the new store.

Saving the layout is the one step that switches. However this process ends, the supervisor then starts the API servers
with the store that the saved layout names. The old objects are never changed or deleted.

The target must have no objects of another cluster. After the copy both stores are read again. A difference, a write by
another program, or an API server that was started by hand cancels the move.

Irreversible: etcd's keys are erased only if a read shows that they are empty or from this directory's unfinished move,
and that no API server uses them.
"""

import asyncio
import contextlib
import os
from collections.abc import Callable
from dataclasses import dataclass, replace

from kapi.config import ApiConfig
from kapi.storage.base import Storage, StorageError
from kapi.storage.cache import REGISTRY
from kapi.storage.etcd.driver import EtcdStorage
from kapi.storage.etcd.keyspace import KeyspaceState
from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import NAMESPACES
from knode.images.door.directories import remove_tree
from kubeling.cluster import external_store
from kubeling.cluster.archives.store import builtin, copying
from kubeling.cluster.directory import api_pause, supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.external_store import shown
from kubeling.cluster.machines.launch import require_stopped
from kubeling.cluster.machines.members import new_id
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.plan import advertised_address
from kubeling.cluster.reports.waiting import START_TIMEOUT_S
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override


def layout_after_move(old: Layout, url: str, env: Env) -> Layout:
    """The layout after a move to `url`, which is empty for the built-in store. Raises ClusterError."""
    old.settings.require_own_control_plane('`kctl store move`')
    if old.settings.storage and not old.settings.storage.startswith(external_store.SCHEME):
        raise ClusterError(f'only the built-in store and etcd can be moved, not {shown(old.settings.storage)}.')
    roster = Roster.of(old, env)
    if roster and (others := roster.servers.keys() - {old.node_name(1)}):
        raise ClusterError(
            f'a move needs a cluster with one server; remove {", ".join(sorted(others))} with `kctl machines remove`, '
            'and join again after the move.'
        )
    usual = 1 if old.has_peers else ClusterSettings().stores
    stores = 0 if url else usual
    return replace(old, members=tuple(new_id(env) for _ in range(stores))).changed(override(storage=url, stores=stores))


@dataclass(frozen=True)
class StoreMove:
    """One move of a cluster's objects to another store. The caller holds the lock of the data directory."""

    old: Layout
    new: Layout
    env: Env
    say: Callable[[str], None]

    async def run(self) -> None:
        """Carry out the move. Raises ClusterError, StorageError."""
        old = self.old
        new = self.new
        env = self.env
        running = bool(supervisors.of(old, env))
        if not running:
            require_stopped(old.data, env)
        async with contextlib.AsyncExitStack() as stack:
            enter = stack.enter_async_context
            etcd = await enter(external_store.connected(new.settings.storage, env)) if new.settings.storage else None
            source: Storage = await (
                enter(external_store.connected(old.settings.storage, env))
                if old.settings.storage
                else enter(builtin.opened(old, env, running=running))
            )
            await self._check(source, etcd)
            await enter(api_pause.held(old, env))
            if running:
                self.say('✓ the API server is stopped; pods keep running')
            await self._mark(source)
            rv = (await source.list(REGISTRY, limit=1)).rv
            await (self._to_etcd(source, etcd, rv) if etcd else self._to_builtin(source, rv))
            new.save(env)
            self.say(f'✓ the cluster uses {shown(new.settings.storage)}')
            await self._settle(etcd)
            await self._leave(source)
        if running:
            await self._until_serving()

    async def _check(self, source: Storage, target: EtcdStorage | None) -> None:
        own = source.keyspace.state if isinstance(source, EtcdStorage) else None
        if self.old.settings.storage and (own is None or own.phase != 'ready'):
            raise ClusterError(f'{shown(self.old.settings.storage)} does not have the objects of this cluster.')
        await self._require_unused(source, self.old)
        if target is None or (state := target.keyspace.state) is None:
            return
        if own is not None and own.uid == state.uid:
            raise ClusterError('the cluster already uses these keys; to change only the URL, start it with --storage.')
        # A move that was killed after its switch leaves its mark on keys that the cluster then writes to.
        used = state.phase == 'ready' and await target.keyspace.head() > target.keyspace.floor
        if (used or state.mover != self._identity()) and await target.keyspace.objects():
            raise external_store.occupied(self.new.settings.storage)
        await self._require_unused(target, self.new)

    async def _require_unused(self, storage: Storage, layout: Layout) -> None:
        own = [advertised_address(layout, n) for n in range(1, layout.settings.apis + 1)]
        await copying.require_unused(storage, shown(layout.settings.storage), own)

    def _identity(self) -> str:
        """An id of this data directory, which marks the keys that a later move may overwrite.

        A copy has another inode.
        """
        file = self.old.data / 'mover-id'
        if not self.env.disk.exists(file):
            self.env.disk.replace(file, self.env.new_uid().encode())
        return f'{self.env.disk.read(file).decode()}-{file.stat().st_ino}'

    async def _mark(self, storage: Storage | None, **changes: str) -> None:
        """Change the cluster's state record in etcd.

        That also makes etcd refuse the writes that are still in flight.
        """
        if isinstance(storage, EtcdStorage) and (state := storage.keyspace.state):
            await storage.keyspace.declare(state.model_copy(update=changes))

    async def _to_etcd(self, source: Storage, target: EtcdStorage, rv: int) -> None:
        state = KeyspaceState(uid=self.env.new_uid(), offset=rv, mover=self._identity())
        await target.keyspace.declare(state.model_copy(update={'phase': 'copying'}), erase=True)
        await self._transfer(source, target, rv)
        await target.keyspace.declare(state)
        if not await target.compacts():
            self.say(f'! {external_store.NO_COMPACTION}')

    async def _to_builtin(self, source: Storage, rv: int) -> None:
        new = self.new
        try:
            await builtin.create(new, rv, self.env)
            async with builtin.opened(new, self.env, running=False) as target:
                await self._transfer(source, target, rv)
        except BaseException:
            for n in range(1, new.settings.stores + 1):
                remove_tree(new.store_data(n))
            raise

    async def _transfer(self, source: Storage, target: Storage, rv: int) -> None:
        ttl_s = int(os.environ.get('KAPI_EVENT_TTL_S', ApiConfig.model_fields['event_ttl_s'].default))
        await copying.copy(source, target, ttl_s)
        count = await copying.verify(source, target, rv)
        await self._require_unused(source, self.old)
        self.say(f'✓ {count} objects copied and compared; resourceVersions continue above {rv}')

    async def _settle(self, target: EtcdStorage | None) -> None:
        try:
            await self._mark(target, mover='')
        except StorageError as e:
            self.say(f'! the move was not marked as complete in etcd: {e}')

    async def _leave(self, source: Storage) -> None:
        folders = ', '.join(str(self.old.store_data(n)) for n in range(1, self.old.settings.stores + 1))
        self.say(f'  the old copy stays in {folders or shown(self.old.settings.storage)} until you delete it')
        try:
            await self._mark(source, phase='left', mover=self._identity())
        except StorageError as e:
            self.say(f'! it was not marked as outdated: {e}')

    async def _until_serving(self) -> None:
        try:
            async with (
                asyncio.timeout(START_TIMEOUT_S),
                Client(load(self.new.kubeconfig, self.env), self.env, user_agent='kctl') as client,
            ):
                while True:
                    with contextlib.suppress(ClientError):
                        await client.get(NAMESPACES, 'default')
                        break
                    await asyncio.sleep(api_pause.POLL_S)
        except TimeoutError:
            raise ClusterError(f'the API server has not started again; see {self.new.log("api-1")}.') from None
        self.say('✓ the API server is ready')
