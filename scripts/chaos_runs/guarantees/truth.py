"""What has happened during a round, read from the store itself and not through an API server."""

import contextlib
from collections.abc import AsyncIterator
from urllib.parse import urlencode

import orjson

from kapi.storage.base import Storage
from kapi.storage.cache import REGISTRY
from kapi.storage.urls import open_storage
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.chaos.churn import Change
from kubeling.cluster.plan import STORE_CLIENT
from kubeling.cluster.settings.layout import Layout, host_and_port
from scripts.chaos_runs.guarantees.patience import until

NAMESPACE = 'operations'
"""The namespace whose ConfigMaps are recorded."""
CONFIGMAPS_KEY = f'{REGISTRY}configmaps/{NAMESPACE}/'
LEASES_KEY = f'{REGISTRY}coordination.k8s.io/leases/kube-system/'


class Truth:
    """The versions of the ConfigMaps and of the managers' Leases, in order. Each list begins with the present ones."""

    def __init__(self, storage: Storage, revision: int) -> None:
        self._storage = storage
        self._revision = revision
        self.changes: list[Change] = []
        self.leases: list[Obj] = []

    @staticmethod
    @contextlib.asynccontextmanager
    async def opened(layout: Layout, env: Env) -> AsyncIterator[Truth]:
        members = ','.join(host_and_port(layout.address('store', n + 1)) for n in range(layout.settings.stores))
        own = layout.pki / STORE_CLIENT.name
        files = {'ca': layout.pki / 'store-ca.crt', 'cert': f'{own}.crt', 'key': f'{own}.key'}
        storage = open_storage(f'kstore://{members}?{urlencode(files)}', env)
        await storage.start()
        try:
            truth = Truth(storage, await storage.current_revision())
            for prefix in (CONFIGMAPS_KEY, LEASES_KEY):
                for item in (await storage.list(prefix, rv=truth._revision)).items:
                    truth._add(item.key, item.rv, item.value, deleted=False)
            yield truth
        finally:
            await storage.close()

    async def follow(self) -> None:
        async for batch in self._storage.watch(REGISTRY, from_rv=self._revision):
            for event in batch.events:
                self._add(event.key, event.rv, event.value, deleted=event.deleted)
            self._revision = batch.rv

    def _add(self, key: str, revision: int, value: bytes, *, deleted: bool) -> None:
        if key.startswith(CONFIGMAPS_KEY):
            self.changes.append(Change(revision, key.removeprefix(CONFIGMAPS_KEY), deleted))
        elif key.startswith(LEASES_KEY):
            self.leases.append(orjson.loads(value))

    async def catch_up(self) -> None:
        """Wait until all that is stored now is recorded. Raises LabError."""
        revision = await self._storage.current_revision()
        await until("the store's watch", lambda: self._revision >= revision)
