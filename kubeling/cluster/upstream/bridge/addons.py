"""Installs on upstream's API server the objects that ours has from its start.

The definitions of Gateway API and of snapshots are left out. Ours are abridged, and only our server lets a chart
replace them.
"""

import asyncio
import contextlib
from collections.abc import Iterator
from importlib import resources

import structlog

from kapi import addons
from kapi.authz import policy
from kclient.api import Client
from kclient.errors import AlreadyExists, ClientError, NotFound
from kcontrol.controllers.clusterdns import plan as dns
from kcore import goyaml
from kcore.backoff import Backoff
from kcore.contracts import clusterdns, ingress
from kcore.features.gates import DEFAULT
from kcore.meta.gvk import CONFIGMAPS, Resource
from kcore.meta.objects import Obj, name_of, namespace_of

log = structlog.get_logger('kubeling.bridge')

POLL_S = 0.25
RECORD: Obj = {
    'apiVersion': 'v1',
    'kind': 'ConfigMap',
    'metadata': {'namespace': 'kube-system', 'name': 'kubeling-addons'},
}
"""The object whose presence says that the add-ons were installed once. What the user deletes afterwards stays away."""
KEPT_CURRENT = frozenset({policy.GROUP, 'apiextensions.k8s.io'})
"""The groups whose objects are written at every start, because a later Kubeling may need other rights and fields."""


async def until_served(client: Client) -> None:
    """Wait until the API server is ready. It starts at the same time."""
    while True:
        with contextlib.suppress(ClientError):
            async with await client.request('GET', '/readyz', deadline_s=1.0) as response:
                if response.ok:
                    return
        await asyncio.sleep(POLL_S)


async def install(client: Client, cluster_dns: str, relayed: str) -> None:
    """Install the add-ons. `relayed` is the private address that stands for the machine's components."""
    objects = [*_objects(cluster_dns, relayed), RECORD]
    backoff = Backoff(POLL_S, 5.0, client.env.rng)
    while True:
        try:
            return await (_update if await _was_installed(client) else _create)(client, objects)
        except ClientError as e:
            log.warning('the add-ons will be installed later', err=str(e))
        await asyncio.sleep(backoff.next())


async def _was_installed(client: Client) -> bool:
    try:
        await client.get(CONFIGMAPS, name_of(RECORD), namespace_of(RECORD))
    except NotFound:
        return False
    return True


async def _create(client: Client, objects: list[Obj]) -> None:
    for obj in objects:
        with contextlib.suppress(AlreadyExists):  # from an attempt that was cut short
            await client.create(_resource(obj), obj, field_manager=addons.ADDON_MANAGER)


async def _update(client: Client, objects: list[Obj]) -> None:
    """Write the objects of KEPT_CURRENT. A refusal must not stop the start: a webhook may wait for its node."""
    for obj in objects:
        resource = _resource(obj)
        if resource.group not in KEPT_CURRENT:
            continue
        try:
            await client.patch(
                resource,
                name_of(obj),
                obj,
                namespace_of(obj),
                kind='apply',
                field_manager=addons.ADDON_MANAGER,
                force=True,
            )
        except ClientError as e:
            log.warning('an add-on was not updated', object=name_of(obj), err=str(e))


def _objects(cluster_dns: str, relayed: str) -> Iterator[Obj]:
    for name in ('storage', 'dns', 'ingress'):
        yield from (addons.marked(obj, (), default=True) for obj in addons.objects(name))
    yield from goyaml.load_all((resources.files(__package__) / 'addons.yaml').read_bytes())
    for obj in policy.default_objects(DEFAULT):
        if name_of(obj) == ingress.USER:
            yield obj | {'apiVersion': f'{policy.GROUP}/v1', 'metadata': {'name': name_of(obj)}}
    # Upstream refuses the agents' loopback addresses as endpoints. Each agent takes `relayed` for its own name server.
    service = dns.service(cluster_dns)
    ports = [{'name': name, 'port': clusterdns.PORT, 'protocol': protocol} for name, protocol in dns.PORTS]
    subsets = [{'addresses': [{'ip': relayed}], 'ports': ports}]
    yield {'apiVersion': 'v1', 'kind': 'Service', **service}
    yield {'apiVersion': 'v1', 'kind': 'Endpoints', 'metadata': service['metadata'], 'subsets': subsets}


def _resource(obj: Obj) -> Resource:
    """The resource of an add-on's object. The rule for its plural covers only the kinds that they have."""
    group, _, version = obj['apiVersion'].rpartition('/')
    singular = obj['kind'].lower()
    plural = f'{singular}es' if singular.endswith('class') else f'{singular.removesuffix("s")}s'
    return Resource(group, version, plural, obj['kind'], namespaced=bool(namespace_of(obj)))
