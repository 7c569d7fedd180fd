"""Publishes the addresses of all API servers as the endpoints of the Service `default/kubernetes`.

Each server renews a key with a time to live under `/registry/masterleases/`. The endpoints are the keys that exist.
Source: pkg/controlplane/reconcilers/lease.go.

Irreversible: a server deletes only its own key, when it stops.
"""

from typing import NoReturn

import orjson
import structlog

from kapi.errors import ApiError
from kapi.kinds.core import endpoints, service
from kapi.kinds.discovery import endpointslice
from kapi.loops.triggers import every
from kapi.migrations import owners
from kapi.registry.catalog import key_prefix
from kapi.registry.own import OwnWrites
from kapi.storage import compression, runs
from kapi.storage.base import KeyExists, KeyMissing, StorageError, Versioned
from kapi.storage.cache import MASTER_LEASES
from kcore.contracts.nat64 import in_family
from kcore.ip import family_of, split_address
from kcore.meta.addresses import service_families
from kcore.meta.objects import Obj, labels_of, name_of

log = structlog.get_logger('kapi.bootstrap')

MASTER_LEASE_TTL_S = 15
MASTER_LEASE_REFRESH_S = 5.0
SERVICE = {'namespace': 'default', 'name': 'kubernetes'}


async def keep(own: OwnWrites, address: str) -> NoReturn:
    """Keep this server in the list of API servers, and the published list up to date."""

    async def refresh() -> None:
        await _renew(own, address)
        await _publish(own)

    await every(MASTER_LEASE_REFRESH_S, 'endpoints', refresh)


async def _renew(own: OwnWrites, address: str) -> None:
    key = MASTER_LEASES + address
    # The value changes with every renewal, because an equal one would not be written and the key would expire.
    stamp = own.clock.wall().isoformat()
    lease = {'metadata': {'name': address}, 'renewed': stamp}
    value = orjson.dumps(
        lease | {runs.FIELD: own.cache.runs.own, compression.LEASE_FIELD: True, owners.LEASE_FIELD: True}
    )

    async def change(_: Versioned) -> bytes:
        return value

    try:
        await own.cache.update(key, change, ttl_s=MASTER_LEASE_TTL_S)
    except KeyMissing:
        try:
            await own.cache.create(key, value, ttl_s=MASTER_LEASE_TTL_S)
        except KeyExists:
            return  # written by ourselves a moment ago through a retried request


async def leave(own: OwnWrites, address: str) -> None:
    """Take this server off the list at an orderly stop."""
    try:
        await own.cache.delete(MASTER_LEASES + address)
        await _publish(own)
    except (StorageError, ApiError) as e:
        log.info('endpoints of the API were left behind', err=str(e))


async def _publish(own: OwnWrites) -> None:
    await own.cache.fresh()
    addresses = [split_address(k.removeprefix(MASTER_LEASES)) for k in own.cache.resource(MASTER_LEASES).keys]
    if not addresses:
        return
    family = service_families(own.cached(service.KIND, {'metadata': SERVICE}) or {})[0]
    subsets: list[Obj] = [
        {
            'addresses': [{'ip': in_family(family, h)} for h, p in addresses if p == port],
            'ports': [{'name': 'https', 'port': port, 'protocol': 'TCP'}],
        }
        for port in sorted({p for _, p in addresses})
    ]
    meta = {**SERVICE, 'labels': {'endpointslice.kubernetes.io/skip-mirror': 'true'}}
    await own.reconcile(endpoints.KIND, {'metadata': meta, 'subsets': subsets}, _replace_content)
    await _publish_slices(own, subsets)


async def _publish_slices(own: OwnWrites, subsets: list[Obj]) -> None:
    """Write one EndpointSlice per port, and delete the slice of a port on which no server listens any more."""
    labels = {'kubernetes.io/service-name': SERVICE['name']}
    ready = {'ready': True, 'serving': True, 'terminating': False}
    wanted = {f'kubernetes-{s["ports"][0]["port"]}' if len(subsets) > 1 else 'kubernetes': s for s in subsets}
    for name, subset in wanted.items():
        obj = {
            'metadata': {**SERVICE, 'name': name, 'labels': labels},
            'addressType': family_of(subset['addresses'][0]['ip']).name,
            'endpoints': [{'addresses': [a['ip']], 'conditions': ready} for a in subset['addresses']],
            'ports': subset['ports'],
        }
        await own.reconcile(endpointslice.KIND, obj, _replace_content)
    prefix = key_prefix(endpointslice.KIND.resource)
    for entry in list(own.cache.resource(prefix).select(f'{prefix}default/kubernetes')):
        if labels_of(entry.obj) == labels and name_of(entry.obj) not in wanted:
            await own.delete(endpointslice.KIND, entry.obj)


def _replace_content(stored: Obj, wanted: Obj) -> None:
    stored.update({key: value for key, value in wanted.items() if key != 'metadata'})
