"""Makes the objects of a restored store follow their volumes to this machine.

The API would refuse: a volume's node affinity and a pod's node are immutable. So the stopped store is edited.
"""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

import orjson

from kapi.storage.compression import compressed, expanded
from kcore.contracts.holders import holder_of
from kcore.contracts.localvolumes import LOCALVOLUMES, STORE_KEY, claim_key, store_of_node
from kcore.meta.objects import Obj, controller_of, get_path, is_pod_finished, name_of
from kstore import wire
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine
from kstore.model import KeyValue
from kstore.mvcc import operations, txn
from kstore.state.fsm import StoreFsm
from kubeling.cluster.holdings import HOSTNAME, Holdings, claims_of

Listing = Callable[[str], Iterator[tuple[bytes, Obj]]]
"""A function that yields the stored keys and objects of a resource, given as its group and plural."""


@dataclass(frozen=True, slots=True)
class Relocation:
    volumes: Collection[str]
    """The names of the volumes that are restored into this machine's store."""
    store: str
    """The id of this machine's volume store."""
    nodes: list[str]
    """The names of this machine's nodes."""
    gone: Collection[str]
    """Nodes that a cluster of one machine no longer has."""
    hold: Callable[[Obj, set[str]], bool] = lambda pod, nodes: False
    """Changes a pod that these other nodes may still run, so that it waits for them. Returns whether it did."""
    holdings: Holdings | None = None
    """Where the data of hand-made volumes are now; None leaves their records alone."""

    def changes(self, listed: Listing) -> Iterator[tuple[bytes, Obj | None]]:
        """The keys to change, each with its new object, or with None to delete it."""
        claims: dict[str, str] = {}
        homes: dict[str, str] = {}
        nodes = [node for _, node in listed('nodes')]
        others = set(map(name_of, nodes)) - {*self.nodes, *self.gone}
        node_of_store = {store_of_node(node): name_of(node) for node in nodes}
        volumes = dict(listed('persistentvolumes'))
        earlier = {name_of(volume): holder.store for volume in volumes.values() if (holder := holder_of(volume))}
        pods = (pod for _, pod in listed('pods'))
        recorded = self.holdings.follow([*volumes.values()], nodes, pods) if self.holdings else {}
        for key, volume in volumes.items():
            name = name_of(volume)
            moved = name in self.volumes or recorded.get(name, False)
            if moved:
                claims[claim_key(volume)] = name
            if name in self.volumes:
                volume['metadata'].setdefault('annotations', {})[STORE_KEY] = self.store
            elif moved and earlier.get(name, self.store) != self.store:
                homes[name] = node_of_store.get(earlier[name], '')
            if self._pin(volume, moved=moved) or moved or name in recorded:
                yield key, volume
        for key, local in listed(f'{LOCALVOLUMES.group}/{LOCALVOLUMES.plural}'):
            if name_of(local) in self.volumes:
                homes[name_of(local)] = local['spec']['nodeName']
                local['spec'] |= {'store': self.store, 'nodeName': self._here(local['spec']['nodeName'])}
                yield key, local
        for key, pod in listed('pods'):
            used = [claims[claim] for claim in claims_of(pod) if claim in claims]
            # A pod that had no node at the time of the backup may have started since, where its volumes were.
            survivors = others.intersection(pod['spec'].get('nodeName') or homes.get(volume, '') for volume in used)
            if survivors and not is_pod_finished(pod) and self.hold(pod, survivors):
                yield key, pod
            elif self._must_move(pod, has_moved_volume=bool(used)):
                pod['spec']['nodeName'] = self.nodes[0]
                pod['status'] = {'phase': 'Pending'}
                yield key, None if controller_of(pod) else pod  # its controller and the scheduler do better
        yield from ((key, None) for key, node in listed('nodes') if name_of(node) in self.gone)

    def _here(self, node: str) -> str:
        return node if node in self.nodes else self.nodes[0]

    def _pin(self, volume: Obj, *, moved: bool) -> bool:
        """Change a volume's node affinity. Returns whether it did."""
        changed = False
        for term in get_path(volume, 'spec.nodeAffinity.required.nodeSelectorTerms') or ():
            rules = (*(term.get('matchExpressions') or ()), *(term.get('matchFields') or ()))
            for rule in (rule for rule in rules if rule['operator'] == 'In'):
                values = rule['values']
                if rule['key'] in {HOSTNAME, 'metadata.name'}:
                    rule['values'] = [self._here(node) if moved or node in self.gone else node for node in values]
                elif rule['key'] == STORE_KEY and moved:
                    rule['values'] = [self.store]
                changed |= rule['values'] != values
        return changed

    def _must_move(self, pod: Obj, *, has_moved_volume: bool) -> bool:
        node = pod['spec'].get('nodeName')
        if not node or node in self.nodes or is_pod_finished(pod):
            return False
        return node in self.gone or has_moved_volume

    async def apply(self, member: Path) -> None:
        """Edit the directory of a stopped member. Equal members stay equal. Raises OSError."""
        engine = Engine(LmdbBackend(member / 'state'))
        try:
            fsm = StoreFsm(engine)
            store = fsm.store

            def listed(plural: str) -> Iterator[tuple[bytes, Obj]]:
                for key in store.keys(f'/registry/{plural}/'.encode(), f'/registry/{plural}0'.encode()):
                    yield key, orjson.loads(expanded(KeyValue(*wire.unpack(store.current(key) or b'')).value))

            for key, obj in self.changes(listed):
                change = (
                    operations.parse_put(key, compressed(orjson.dumps(obj))) if obj else operations.parse_delete(key)
                )
                txn.run(store, [change], [])
            await fsm.flush()
        finally:
            engine.close()
