"""The ServiceCIDR controller: the condition Ready, and the finalizer that keeps a range for its Services.

A deleted range stays until its Services are gone or another range covers them. `kcore.contracts.serviceranges` lists
the addresses that are reserved.

Source: pkg/controller/servicecidrs. Differs: it reads the Services, which are cached anyway, instead of their
IPAddresses. A range that overlaps reserved addresses does not become ready.
"""

from collections.abc import Iterable
from copy import deepcopy

from kcontrol.controller import Ctx, Result, Watching, controller, own_key
from kcontrol.paging import list_in_pages
from kcore.contracts.serviceranges import networks_of, why_unusable
from kcore.ip import ip_address
from kcore.meta.addresses import cluster_ips
from kcore.meta.gvk import SERVICECIDRS, SERVICES
from kcore.meta.objects import Obj, deleting, finalizers_of, key_of, set_condition, status_of
from kcore.meta.times import parse_time

FINALIZER = 'networking.k8s.io/service-cidr-finalizer'
GRACE_S = 10.0
"""A deleted range stays this long, because an API server may be giving out one of its addresses."""
IN_USE = 'There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR'


def deleted_ranges(c: Ctx, _old: Obj | None, _new: Obj | None) -> Iterable[str]:
    return [key_of(one) for one in c.list(SERVICECIDRS) if deleting(one)]


def own_and_deleted(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The keys of a changed ServiceCIDR, and of the deleted ones whose addresses it may take over."""
    return {*own_key(c, old, new), *deleted_ranges(c, old, new)}


@controller('servicecidr', primary=SERVICECIDRS, concerns=own_and_deleted, watches=[Watching(SERVICES, deleted_ranges)])
async def reconcile(c: Ctx, key: str) -> Result | None:
    found = c.get(SERVICECIDRS, key)
    if found is None:
        return None
    held = finalizers_of(found)
    if not deleting(found):
        if FINALIZER not in held:
            found = await c.patch(SERVICECIDRS, found, {'metadata': {'finalizers': [*held, FINALIZER]}})
        why = why_unusable(found, c.config.cluster_cidr)
        if why:
            await _set_ready(c, found, 'False', 'Reserved', why)
        else:
            await _set_ready(c, found, 'True', '', 'Kubernetes Service CIDR is ready')
    elif _is_needed(c, found, c.list(SERVICECIDRS), c.list(SERVICES)):
        await _set_ready(c, found, 'False', 'Terminating', IN_USE)
    else:
        deleted_at = parse_time(found['metadata']['deletionTimestamp'])
        left_s = GRACE_S - (c.now() - deleted_at).total_seconds()
        if left_s > 0:
            return Result(left_s)
        if FINALIZER in held:
            ranges = [one async for one in list_in_pages(c.client, SERVICECIDRS)]
            if _is_needed(c, found, ranges, [one async for one in list_in_pages(c.client, SERVICES)]):
                return Result(GRACE_S)  # the caches are behind
            await c.patch(
                SERVICECIDRS, found, {'metadata': {'finalizers': [f for f in held if f != FINALIZER] or None}}
            )
    return None


def _is_needed(c: Ctx, deleted: Obj, ranges: Iterable[Obj], services: Iterable[Obj]) -> bool:
    """Whether a Service has an address that only this range covers."""
    staying = (x for x in ranges if not deleting(x) and not why_unusable(x, c.config.cluster_cidr))
    own = networks_of(deleted)
    others = [network for one in staying for network in networks_of(one)]
    addresses = (ip_address(text) for service in services for text in cluster_ips(service))
    return any(any(ip in n for n in own) and not any(ip in n for n in others) for ip in addresses)


async def _set_ready(c: Ctx, found: Obj, status: str, reason: str, message: str) -> None:
    wanted = {'status': deepcopy(status_of(found))}
    set_condition(wanted, 'Ready', status, c.now(), reason=reason, message=message)
    for condition in wanted['status']['conditions']:
        condition.setdefault('reason', '')  # as it is served
    await c.patch_status(SERVICECIDRS, found, wanted['status'])
