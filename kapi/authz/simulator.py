"""Lets the node simulator get the ConfigMaps and Secrets that pods on simulated nodes name, as a kubelet may."""

from kapi.authz.graph import SIMULATOR_READS, NodeGraph
from kapi.authz.union import ALLOW, NO_OPINION, AccessRequest, Decision
from kapi.storage.cache import Cache
from kcore.contracts.simulation import SIMULATOR_USER


class SimulatorReads:
    def __init__(self, cache: Cache, graph: NodeGraph) -> None:
        self._cache = cache
        self._graph = graph

    async def decide(self, a: AccessRequest) -> Decision:
        if (a.user.name, a.verb, a.group) != (SIMULATOR_USER, 'get', '') or a.full_resource not in SIMULATOR_READS:
            return NO_OPINION
        await self._cache.fresh()  # the pod may have been bound a moment ago, through another API server
        return ALLOW if await self._graph.leads(SIMULATOR_USER, a.resource, a.namespace, a.name) else NO_OPINION
