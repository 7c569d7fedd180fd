"""Keeps the name server's extra names current: those of nodes, and the rules of the two ConfigMaps.

The last good setting is saved. So it holds while the ConfigMaps are wrong, and for a new agent without the API server.
"""

import asyncio
from typing import NoReturn

import structlog

from kclient.api import Client
from kclient.events import EventRecorder
from kclient.informer import Informer, InformerSet, strip_managed_fields
from kclient.progress import Wakeup
from kcore.contracts.clusterdns import DNS_CONFIGMAPS, NAMESPACE, SERVICE
from kcore.contracts.simulation import REAL_NODES
from kcore.meta.addresses import internal_ips
from kcore.meta.gvk import CONFIGMAPS, NODES
from kcore.meta.objects import Obj, name_of, status_of
from kcore.statefile import Damaged, read_state, write_state
from kcore.tasks import start_restarting
from knode.network.dns.corefile import Block, parse
from knode.network.dns.names import Names
from knode.network.dns.syntax import CorefileError
from knode.node.config import NodeConfig

log = structlog.get_logger('knode.dns')

FILE = 'names.json'
VERSION = 1
ADDRESS_INDEX = 'any-address'
PAUSE_S = 1.0
"""Changes are gathered for this time after a write, since many nodes may join at once."""


def _slim(obj: Obj) -> None:
    strip_managed_fields(obj)
    obj['metadata'].pop('annotations', None)
    if 'status' in obj:
        obj['status'] = {'addresses': obj['status'].get('addresses')}


def _address(node: Obj) -> str:
    return ','.join(internal_ips(node))


def _all_addresses(node: Obj) -> list[str]:
    return [found['address'] for found in status_of(node).get('addresses') or ()]


class DnsSettings:
    """Watches the nodes and the CoreDNS ConfigMaps for the name server."""

    def __init__(self, config: NodeConfig, client: Client, names: Names, nodes: Informer | None = None) -> None:
        """nodes: the agent's watch of real nodes, if it has one. Else only their addresses are watched and kept."""
        self._names = names
        self._own = config.cluster_dns
        self._domain = config.cluster_domain
        self._env = client.env
        self._events = EventRecorder(client, client.env, SERVICE, config.name)
        self._disk = client.env.disk
        self._path = config.data_dir / FILE
        self._informers = informers = InformerSet(client, transform=_slim)
        self._nodes = nodes or informers.get(NODES, label_selector=REAL_NODES)
        self._maps = [
            informers.get(CONFIGMAPS, namespace=NAMESPACE, field_selector=f'metadata.name={name}')
            for name in DNS_CONFIGMAPS
        ]
        self._changed = Wakeup()
        client.progress.track('DNS settings', self._changed.has_work)
        self._nodes.on_change(self._on_node)
        self._nodes.store.add_indexer(ADDRESS_INDEX, _all_addresses)
        for informer in self._maps:
            informer.on_change(lambda old, new: self._changed.set())
        self._state: Obj = {'version': VERSION, 'files': {}, 'nodes': {}}
        self._tried: Obj | None = None
        self._restore()

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        if _address(old or {}) != _address(new or {}):
            self._changed.set()

    def is_node(self, address: str) -> bool:
        return bool(self._nodes.store.by_index(ADDRESS_INDEX, address))

    def _parse(self, files: Obj) -> dict[str, Block]:
        return parse(files, self._own, self._domain)

    def _apply_saved(self) -> None:
        try:
            self._names.blocks = self._parse(self._state['files'])
        except CorefileError as e:  # an earlier release accepted it; the built-in rules serve the cluster's names
            log.warning('saved settings of the name server were not applied', err=str(e))

    def _restore(self) -> None:
        try:
            state = read_state(self._disk, self._path)
            if state.get('version') == VERSION:
                self._names.set_nodes(state['nodes'])
                self._state = state
                self._apply_saved()
        except FileNotFoundError:
            return
        except (Damaged, OSError) as e:
            log.error('extra names wait for the API server, whose answer will replace the saved file', err=str(e))

    async def run(self) -> NoReturn:
        async with asyncio.TaskGroup() as group:
            self._informers.start(group)
            start_restarting(group, 'events of names', self._events.run, self._env)
            for informer in (self._nodes, *self._maps):
                await informer.synced()
            while True:
                self._changed.clear()
                state = self._state | {'files': await self._files(), 'nodes': self._addresses()}
                if state != self._state:
                    self._state = state
                    self._names.set_nodes(state['nodes'])
                    await self._save()
                    await asyncio.sleep(PAUSE_S)
                await self._changed.wait()
        raise AssertionError('nothing ends the loop')

    def _addresses(self) -> dict[str, str]:
        return {name_of(node): _address(node) for node in self._nodes.store.list()}

    async def _files(self) -> Obj:
        """Apply the ConfigMaps if they have changed and are good. Returns the keys that are in effect."""
        maps = [obj for informer in self._maps for obj in informer.store.list()]
        files = {key: text for obj in maps for key, text in (obj.get('data') or {}).items()}
        if files != self._tried:
            self._tried = files
            try:
                self._names.blocks = await self._disk.offload(self._parse, files)
            except CorefileError as e:
                log.warning('settings of the name server were refused', err=str(e))
                culprit = next(obj for obj in reversed(maps) if e.file in (obj.get('data') or {}))
                self._events.event(culprit, 'Warning', 'InvalidCorefile', f'{e}. The last good setting stays.')
            else:
                return files
        return dict(self._state['files'])

    async def _save(self) -> None:
        try:
            await self._disk.offload(write_state, self._disk, self._path, self._state)
        except OSError as e:
            log.warning('extra names not saved', err=str(e))
