"""The TTL controller. Source: pkg/controller/ttl/ttl_controller.go."""

from collections.abc import Iterable

from kcontrol.controller import Ctx, Result, Watching, controller, own_key
from kcore.contracts.simulation import is_simulated
from kcore.meta.gvk import NODES
from kcore.meta.objects import Obj, annotations_of, deleting, name_of

ANNOTATION = 'node.alpha.kubernetes.io/ttl'
STEPS = ((0, 100, 0), (90, 500, 15), (450, 1000, 30), (900, 2000, 60), (1800, 2**31, 300))
"""The TTL steps as (fewest nodes, most nodes, seconds). The ranges overlap, so that the value does not flap."""


def step_for(nodes: int, held: int) -> int:
    """The index of the step for this number of nodes, searching from the current step `held`. Pure."""
    while held < len(STEPS) - 1 and nodes > STEPS[held][1]:
        held += 1
    while held > 0 and nodes < STEPS[held][0]:
        held -= 1
    return held


def all_nodes(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The keys of all nodes, when their number has moved into another TTL step."""
    if old is not None and new is not None:
        return ()
    held = int(c.state.get('step', 0))
    c.state['step'] = step_for(len(c.informer(NODES).store), held)
    return [name_of(n) for n in c.list(NODES) if not is_simulated(n)] if c.state['step'] != held else ()


def real_node(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The key of a changed node, unless it is simulated and so caches nothing."""
    return () if is_simulated(new or old or {}) else own_key(c, old, new)


@controller('ttl', primary=NODES, concerns=real_node, watches=[Watching(NODES, all_nodes)])
async def reconcile(c: Ctx, key: str) -> Result | None:
    node = c.get(NODES, key)
    if node is None or deleting(node):
        return None
    seconds = str(STEPS[int(c.state.get('step', 0))][2])
    if annotations_of(node).get(ANNOTATION) != seconds:
        await c.patch(NODES, node, {'metadata': {'annotations': {ANNOTATION: seconds}}}, conditional=False)
    return None
