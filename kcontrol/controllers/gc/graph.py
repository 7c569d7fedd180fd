"""The graph of owners and dependents, and what to do with one object of it. Pure.

Edges are uids. An owner that is only referred to may be real but not yet seen, so "absent" is decided by asking the
server, never by the graph. A namespaced owner counts only within its dependents' namespace; a cluster-scoped dependent
cannot have a namespaced owner.
Source: pkg/controller/garbagecollector/garbagecollector.go, graph_builder.go.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Literal

from kclient.model import Propagation
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

FOREGROUND = 'foregroundDeletion'
ORPHAN = 'orphan'

OwnerState = Literal['solid', 'waiting', 'absent']


@dataclass(frozen=True, slots=True)
class Node:
    """What the collector remembers of one object: no more than metadata."""

    resource: Resource
    namespace: str
    name: str
    uid: str
    resource_version: str
    owners: tuple[Obj, ...] = ()
    finalizers: frozenset[str] = frozenset()
    deleting: bool = False

    @property
    def foreground(self) -> bool:
        """Whether the object is being deleted in the foreground, and so waits for its blocking dependents."""
        return self.deleting and FOREGROUND in self.finalizers

    @property
    def orphaning(self) -> bool:
        """Whether the object is being deleted with the orphan policy, and waits for its dependents' release."""
        return self.deleting and ORPHAN in self.finalizers


def node_of(resource: Resource, obj: Obj) -> Node:
    meta = obj['metadata']
    return Node(
        resource,
        str(meta.get('namespace') or ''),
        str(meta['name']),
        str(meta['uid']),
        str(meta.get('resourceVersion') or ''),
        tuple(meta.get('ownerReferences') or ()),
        frozenset(meta.get('finalizers') or ()),
        bool(meta.get('deletionTimestamp')),
    )


def object_of(node: Node) -> Obj:
    """An object with the identity, the version and the owners of a node."""
    meta: Obj = {'name': node.name, 'uid': node.uid, 'resourceVersion': node.resource_version}
    meta |= {'ownerReferences': [*node.owners]} | ({'namespace': node.namespace} if node.namespace else {})
    return {'apiVersion': node.resource.api_version, 'kind': node.resource.kind, 'metadata': meta}


@dataclass(slots=True)
class Graph:
    """All objects that were seen, and who depends on whom."""

    nodes: dict[str, Node] = field(default_factory=dict)
    deleted: set[str] = field(default_factory=set)
    """The uids of the owners whose deletion was seen, for as long as they have dependents."""
    _dependents: dict[str, dict[str, None]] = field(default_factory=dict)

    def put(self, node: Node) -> set[str]:
        """Add or update an object. Returns the uids that need another look because of the change."""
        old = self.nodes.get(node.uid)
        self.nodes[node.uid] = node
        if old is not None:
            if old.owners == node.owners and not node.deleting:
                return set()
            self._unlink(old)
        for uid in owner_uids(node):
            self._dependents.setdefault(uid, {})[node.uid] = None
        look: set[str] = set()
        if node.owners or node.orphaning or node.foreground:
            look.add(node.uid)
        if node.foreground and (old is None or not old.foreground):
            look.update(self._dependents.get(node.uid, ()))
        if old is not None and old.owners != node.owners:
            look.update(owner_uids(old))  # an owner that waited for this one may go now
        return look

    def remove(self, uid: str) -> set[str]:
        """Remove a deleted object. Returns its dependents, and the owners that may have waited for it."""
        old = self.nodes.pop(uid, None)
        look = set(self._dependents.get(uid, ()))
        if old is not None:
            self._unlink(old)
            look |= {owner for owner in owner_uids(old) if owner in self.nodes and self.nodes[owner].foreground}
        return look

    def note_deletion(self, uid: str) -> None:
        if uid in self._dependents:
            self.deleted.add(uid)

    def dependents(self, uid: str) -> list[Node]:
        return [self.nodes[d] for d in self._dependents.get(uid, ())]

    def is_blocked(self, uid: str) -> bool:
        """Whether a deletion in the foreground has a dependent to wait for."""
        return any(_blocks(self.nodes[d], uid) for d in self._dependents.get(uid, ()))

    def _unlink(self, node: Node) -> None:
        for uid in owner_uids(node):
            held = self._dependents.get(uid)
            if held is not None:
                held.pop(node.uid, None)
                if not held:
                    del self._dependents[uid]
                    self.deleted.discard(uid)


def owner_uids(node: Node) -> Iterable[str]:
    return (str(ref.get('uid')) for ref in node.owners)


@dataclass(frozen=True, slots=True)
class Delete:
    """The action that deletes the object itself."""

    propagation: Propagation


@dataclass(frozen=True, slots=True)
class SetOwners:
    """The action that replaces the object's owner references."""

    owners: tuple[Obj, ...]


@dataclass(frozen=True, slots=True)
class DropFinalizer:
    name: str


@dataclass(frozen=True, slots=True)
class Orphan:
    """The action that removes the object from the owners of all its dependents, and then drops its finalizer."""

    dependents: tuple[Node, ...]


Action = Delete | SetOwners | DropFinalizer | Orphan


def decide(graph: Graph, node: Node, owners: dict[str, OwnerState]) -> list[Action]:
    """What to do with `node` now. owners: the state of each owner's uid, as verified with the server."""
    if node.orphaning:
        return [Orphan(tuple(graph.dependents(node.uid)))]
    if node.foreground:
        return _wait_in_foreground(graph, node)
    if node.deleting or not node.owners:
        return []
    solid = [ref for ref in node.owners if owners[str(ref['uid'])] == 'solid']
    if len(solid) == len(node.owners):
        return []
    if solid:
        return [SetOwners(tuple(solid))]
    if any(owners[str(ref['uid'])] == 'waiting' for ref in node.owners):
        return _go_in_foreground(graph, node)
    return [Delete(_propagation(node))]


def _wait_in_foreground(graph: Graph, node: Node) -> list[Action]:
    """The next step of a foreground deletion, which ends once no dependent blocks it.

    Of objects that wait for each other in a cycle, one stops blocking its owners.
    """
    if not graph.is_blocked(node.uid):
        return [DropFinalizer(FOREGROUND)]
    return [SetOwners(_unblocked(node))] if _waits_for_itself(graph, node) else []


def _waits_for_itself(graph: Graph, node: Node) -> bool:
    """Whether the owners that wait for `node`, and theirs in turn, include it. Owners are fewer than dependents."""
    seen = set[str]()
    ahead = [node]
    while ahead:
        blocker = ahead.pop()
        for owner in map(graph.nodes.get, owner_uids(blocker)):
            if owner is not None and owner.foreground and owner.uid not in seen and _blocks(blocker, owner.uid):
                seen.add(owner.uid)
                ahead.append(owner)
    return node.uid in seen


def _go_in_foreground(graph: Graph, node: Node) -> list[Action]:
    """Delete an object whose owner waits for it.

    If its own dependents are in foreground deletion too, it stops blocking, to break a possible cycle.
    """
    dependents = graph.dependents(node.uid)
    if not dependents:
        return [Delete(_propagation(node))]
    unblocked = _unblocked(node)
    cyclic = any(d.foreground for d in dependents) and unblocked != node.owners
    actions: list[Action] = [SetOwners(unblocked)] if cyclic else []
    return [*actions, Delete('Foreground')]


def _propagation(node: Node) -> Propagation:
    """The propagation policy for deleting the object, as finalizers set on it in advance request it."""
    if ORPHAN in node.finalizers:
        return 'Orphan'
    return 'Foreground' if FOREGROUND in node.finalizers else 'Background'


def _unblocked(node: Node) -> tuple[Obj, ...]:
    return tuple({**ref, 'blockOwnerDeletion': False} for ref in node.owners)


def _blocks(dependent: Node, owner: str) -> bool:
    return any(ref.get('uid') == owner and ref.get('blockOwnerDeletion') for ref in dependent.owners)
