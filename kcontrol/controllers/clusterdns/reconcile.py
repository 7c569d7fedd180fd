"""The controller of the cluster's name servers. Without an address for their Service it does nothing."""

from collections.abc import Iterable

from kclient.errors import AlreadyExists
from kcontrol.controller import Ctx, Result, Watching, controller, own_key
from kcontrol.controllers.clusterdns.plan import LABELS, service, subsets
from kcore.contracts.addons import ADDON_MANAGER
from kcore.contracts.clusterdns import NAMESPACE, SERVICE, SERVICE_KEY
from kcore.contracts.simulation import is_simulated
from kcore.ip import family_of
from kcore.meta.gvk import ENDPOINTS, NODES, SERVICES
from kcore.meta.objects import Obj, spec_of


def dns_key(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return (SERVICE_KEY,) if SERVICE_KEY in own_key(c, old, new) else ()


def name_server(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return () if is_simulated(new or old or {}) else (SERVICE_KEY,)


@controller(
    'clusterdns',
    primary=SERVICES,
    concerns=dns_key,
    watches=[Watching(ENDPOINTS, dns_key), Watching(NODES, name_server)],
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    if not c.config.cluster_dns:
        return None
    if spec_of(c.get(SERVICES, key) or {}).get('selector'):
        return None  # pods have taken the place of the agents' name servers
    nodes = c.list(NODES)
    c.pace(key, len(nodes))
    wanted = subsets(nodes, family_of(c.config.cluster_dns))
    try:
        if c.get(SERVICES, key) is None and wanted:
            await c.client.create(SERVICES, service(c.config.cluster_dns), field_manager=ADDON_MANAGER)
        held = c.get(ENDPOINTS, key)
        if held is None and wanted:
            meta = {'name': SERVICE, 'namespace': NAMESPACE, 'labels': LABELS}
            await c.client.create(ENDPOINTS, {'metadata': meta, 'subsets': wanted})
        elif held is not None and (held.get('subsets') or []) != wanted:
            await c.patch(ENDPOINTS, held, {'subsets': wanted})
    except AlreadyExists:
        return None  # the cache will show it, which queues the key again
    return None
