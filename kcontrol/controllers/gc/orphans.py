"""Releases the dependents of an object that is deleted with the policy Orphan.

A dependent that keeps its reference is collected once the owner is gone, although the user asked to keep it. The graph
may lack a new dependent, so the server lists every kind first. Upstream trusts its graph.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Sequence

from kclient.errors import ApiError, NotFound
from kclient.retry import change
from kcontrol.controller import Ctx
from kcontrol.controllers.gc import graph as g
from kcontrol.paging import list_in_pages
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


class Orphans:
    """The releases of dependents, for one term of leadership."""

    def __init__(self, c: Ctx, graph: g.Graph) -> None:
        self._c = c
        self._graph = graph
        self._listing = asyncio.Lock()
        self._listed: dict[str, list[g.Node]] = {}
        """The dependents that the server has listed, by the uid of an owner that waits for their release."""

    async def release(self, owner: g.Node, known: Iterable[g.Node], resources: Sequence[Resource]) -> None:
        """Remove an owner from all its dependents, of which the graph has `known`. Raises ApiError."""
        for dependent in known:
            await self._release(dependent, owner.uid)
        async with self._listing:
            if owner.uid not in self._listed:
                await self._list(owner, resources)
            listed = self._listed.pop(owner.uid)
        for dependent in listed:
            await self._release(dependent, owner.uid)

    async def _list(self, owner: g.Node, resources: Sequence[Resource]) -> None:
        """List the dependents of all owners that wait in this owner's namespace, so that a burst shares the lists."""
        waiting = (node for node in self._graph.nodes.values() if node.orphaning and node.namespace == owner.namespace)
        found: dict[str, list[g.Node]] = {node.uid: [] for node in (owner, *waiting)}
        for resource in (r for r in resources if r.namespaced or not owner.namespace):
            try:
                async for obj in list_in_pages(self._c.client, resource, owner.namespace or None, metadata_only=True):
                    node = g.node_of(resource, obj)
                    for uid in found.keys() & g.owner_uids(node):
                        found[uid].append(node)
            except ApiError as e:
                self._c.event(g.object_of(owner), 'Warning', 'OrphaningBlocked', f'cannot list {resource}: {e}')
                raise
        self._listed = {uid: nodes for uid, nodes in self._listed.items() if uid in self._graph.nodes} | found

    async def _release(self, dependent: g.Node, owner_uid: str) -> None:
        def without_owner(present: Obj) -> Obj | None:
            refs = present['metadata'].get('ownerReferences') or []
            left = [ref for ref in refs if ref.get('uid') != owner_uid]
            return None if left == refs else {'metadata': {'ownerReferences': left or None}}

        with contextlib.suppress(NotFound):
            await change(self._c.client, dependent.resource, g.object_of(dependent), without_owner)
