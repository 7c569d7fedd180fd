"""The node IPAM controller: writes `spec.podCIDR` and `spec.podCIDRs` of nodes that have none."""

from collections.abc import Iterable

from kcontrol.controller import Ctx, Result, controller
from kcontrol.controllers.nodeipam.plan import allocate
from kcontrol.figures import CIDRS_ALLOCATED, CIDRS_MAX, CIDRS_USED
from kcore.contracts.private import node_capacity
from kcore.contracts.simulation import is_simulated
from kcore.ip import family_of, ip_ranges
from kcore.meta.addresses import pod_cidrs
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, name_of

RETRY_EXHAUSTED_S = 30.0


def without_network(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return {name_of(node) for node in (old, new) if node is not None and not pod_cidrs(node)}


# One worker: two must not choose the same network.
@controller('nodeipam', primary=NODES, concerns=without_network, workers=1)
async def reconcile(c: Ctx, key: str) -> Result | None:
    pending: dict[str, str] = c.state.setdefault('pending', {})
    node = c.get(NODES, key)
    if node is None or pod_cidrs(node):
        pending.pop(key, None)
        return None
    nodes = (n for n in c.list(NODES) if not is_simulated(n))
    # Networks that were written but that the cache does not show yet are taken too.
    used = [cidr for n in nodes for cidr in pod_cidrs(n)]
    used += [cidr for name, text in pending.items() if name != key for cidr in text.split(',')]
    cidr = pending.get(key) or allocate(c.config.cluster_cidr, used)
    if cidr is None:
        text = f'Node {name_of(node)} status is now: CIDRNotAvailable'
        c.event(node, 'Normal', 'CIDRNotAvailable', text)
        return Result(RETRY_EXHAUSTED_S)
    pending[key] = cidr
    cidrs = cidr.split(',')
    # Conditional on uid only: kubelets write the node's status all the time, and the field is set once.
    await c.patch(NODES, node, {'spec': {'podCIDR': cidrs[0], 'podCIDRs': cidrs}}, conditional=False)
    for whole in ip_ranges(c.config.cluster_cidr):
        given = {one for one in (*used, *cidrs) if family_of(one) is family_of(whole)}
        c.figures.count(CIDRS_ALLOCATED, str(whole))
        c.figures.observe(CIDRS_USED, len(given) / node_capacity(whole), str(whole))
        c.figures.observe(CIDRS_MAX, node_capacity(whole), str(whole))
    return None
