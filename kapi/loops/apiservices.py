"""Registers an APIService for every local group and version, and probes the server of every remote one.

Every API server runs this and writes the same. Source: kube-aggregator pkg/controllers/{autoregister,status/remote}.
"""

import asyncio
from dataclasses import dataclass, replace
from functools import partial
from typing import NoReturn

import structlog

from kapi.aggregation import documents
from kapi.aggregation.aggregator import APISERVICE_PREFIX, AggregatedApi, Aggregator
from kapi.backends import BackendTransport, EndpointUnknown, ServiceMissing, ServicePortMissing
from kapi.crd.registrar import CrdRegistrar
from kapi.errors import ApiError
from kapi.kinds.apiregistration.apiservice import ALWAYS_AVAILABLE, KIND
from kapi.loops.triggers import Changes
from kapi.registry.catalog import Catalog
from kapi.registry.own import OwnWrites
from kapi.storage.base import StorageError
from kcore.meta.objects import Obj, condition_is, get_condition, set_condition, spec_of
from kcore.network.calls import NoReply, Reply, call

log = structlog.get_logger('kapi.aggregation')

PROBE_INTERVAL_S = 5.0
"""The interval at which a remote server's availability is probed."""
PROBE_TIMEOUT_S = 5.0
"""An APIService whose server takes longer to answer becomes unavailable."""
PROBE_BYTES_MAX = 4 * 1024 * 1024
"""A larger discovery document is not read."""
MANAGED = 'kube-aggregator.kubernetes.io/automanaged'
BUILT_IN_METRICS = ('v1beta1.metrics.k8s.io', 'v1.metrics.k8s.io')
LOCAL_PRIORITY = 17_900
CUSTOM_PRIORITY = 1_000
AGGREGATED = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json'


@dataclass(frozen=True, slots=True)
class Health:
    """The Available condition of one remote server."""

    status: str
    reason: str
    message: str


PASSED = Health('True', 'Passed', 'all checks passed')


class ApiServices:
    """The control loop over all APIServices."""

    def __init__(
        self,
        own: OwnWrites,
        catalog: Catalog,
        registrar: CrdRegistrar,
        aggregator: Aggregator,
        transport: BackendTransport,
    ) -> None:
        self._own = own
        self._catalog = catalog
        self._registrar = registrar
        self._aggregator = aggregator
        self._transport = transport
        self._generation = -1
        """The generation of the catalog whose groups are all registered."""

    async def run(self) -> NoReturn:
        with Changes(self._own.cache, APISERVICE_PREFIX) as changes:
            while True:
                await self._pass()
                if await changes.wait(PROBE_INTERVAL_S) and self._damaged():
                    self._generation = -1

    async def _pass(self) -> None:
        await self._registrar.sync()
        try:
            if self._generation != self._catalog.generation:
                generation = self._catalog.generation
                await self._register_local()
                self._generation = generation
            await asyncio.gather(*(self._probe(r) for r in self._aggregator.remotes()))
        except (ApiError, StorageError) as e:
            log.warning('APIServices were not brought up to date', err=str(e))

    # — local groups —

    def _wanted(self) -> dict[str, Obj]:
        """The APIService that each group and version in the catalog should have, by name."""
        found: dict[str, Obj] = {}
        for kind in self._catalog:
            r = kind.resource
            name = f'{r.version}.{r.group}'
            if name in found:
                continue
            custom = kind.conversion is not None
            found[name] = {
                'metadata': {'name': name, 'labels': {MANAGED: 'true' if custom else 'onstart'}},
                'spec': {
                    'group': r.group,
                    'version': r.version,
                    'versionPriority': 100 if custom else 15,
                    'groupPriorityMinimum': CUSTOM_PRIORITY if custom else LOCAL_PRIORITY,
                },
            }
        return found

    def _damaged(self) -> bool:
        """Whether a local APIService was deleted or is not yet available."""
        entries = self._own.cache.resource(APISERVICE_PREFIX).entries
        ours = [e.obj for e in entries.values() if MANAGED in (e.obj['metadata'].get('labels') or {})]
        return not all(condition_is(o, 'Available') for o in ours) or any(
            APISERVICE_PREFIX + n not in entries for n in self._wanted()
        )

    async def _register_local(self) -> None:
        wanted = self._wanted()
        entries = self._own.cache.resource(APISERVICE_PREFIX).entries
        writers = dict.fromkeys(BUILT_IN_METRICS, self._own.of_additions())
        missing = [name for name in wanted if APISERVICE_PREFIX + name not in entries]
        await asyncio.gather(*(writers.get(name, self._own).ensure(KIND, wanted[name]) for name in missing))
        for entry in list(entries.values()):
            name = entry.obj['metadata']['name']
            labels = entry.obj['metadata'].get('labels') or {}
            is_local = not spec_of(entry.obj).get('service')
            if name not in wanted and labels.get(MANAGED) in ({'true', 'onstart'} if is_local else {'true'}):
                await self._own.delete(KIND, entry.obj)
            elif is_local and not condition_is(entry.obj, 'Available'):
                await self._set(name, Health('True', 'Local', ALWAYS_AVAILABLE))

    # — remote groups —

    async def _probe(self, remote: AggregatedApi) -> None:
        health = await self._health(remote)
        await self._set(remote.name, health)
        if health.status == 'True':
            await self._learn(remote)

    async def _health(self, remote: AggregatedApi) -> Health:
        backend = remote.backend
        path = f'/apis/{remote.group}/{remote.version}'
        try:
            url = self._transport.url(backend, path)
        except ServiceMissing:
            message = f'service/{backend.service} in "{backend.namespace}" is not present'
            return Health('False', 'ServiceNotFound', message)
        except ServicePortMissing as e:
            return Health('False', 'ServicePortError', str(e))
        except EndpointUnknown as e:
            return Health('False', 'MissingEndpoints', str(e))
        # As upstream's, the probe trusts any certificate. Discovery and the requests of users verify it.
        unverified = replace(remote, backend=replace(backend, ca_bundle='', insecure=True))
        try:
            status = (await self._fetch(unverified, path)).status
        except NoReply as e:
            return Health('False', 'FailedDiscoveryCheck', _failed(url, str(e)))
        if not 200 <= status < 300:
            return Health(
                'False',
                'FailedDiscoveryCheck',
                f'failing or missing response from {url}: bad status from {url}: {status}',
            )
        return PASSED

    async def _fetch(self, remote: AggregatedApi, path: str, accept: str = 'application/json') -> Reply:
        headers = {'Accept': accept, 'X-Remote-User': 'system:kube-aggregator', 'X-Remote-Group': 'system:masters'}
        send = partial(self._transport.send, remote.backend, 'GET', path, headers, bytes_max=PROBE_BYTES_MAX)
        return await call(send, PROBE_TIMEOUT_S, retries=0)  # the next probe is the retry

    async def _learn(self, remote: AggregatedApi) -> None:
        """Fetch a remote's resources, for aggregated discovery, and the URL of its OpenAPI document."""
        resources = None
        url = remote.openapi_url
        try:
            resources = await self._resources(remote)
            # Clients already see the server as available, so discovery must not wait for the OpenAPI index.
            self._aggregator.learned(remote, resources, url)
            index = await self._fetch(remote, '/openapi/v3')
            url = documents.openapi_url(index.body, remote.group, remote.version) if index.status == 200 else ''
        except (NoReply, ValueError) as e:
            log.info('discovery of an aggregated server was not read', apiservice=remote.name, err=str(e))
        self._aggregator.learned(remote, resources, url)

    async def _resources(self, remote: AggregatedApi) -> list[Obj]:
        """The remote's resources in the aggregated form. Raises ValueError if it has no valid discovery."""
        found = await self._fetch(remote, '/apis', AGGREGATED)
        if found.status == 200 and 'as=APIGroupDiscoveryList' in found.headers.get('Content-Type', ''):
            return documents.aggregated_resources(found.body, remote.group, remote.version)
        found = await self._fetch(remote, f'/apis/{remote.group}/{remote.version}')
        if found.status != 200:
            raise ValueError(f'the server responded with {found.status}')
        return documents.legacy_resources(found.body)

    async def _set(self, name: str, health: Health) -> None:
        entry = self._own.cache.peek(APISERVICE_PREFIX + name)
        if entry is None:
            return
        now = self._own.clock.wall()

        known = get_condition(entry.obj, 'Available') or {}
        if (known.get('status'), known.get('reason')) == (health.status, health.reason):
            return  # several servers may word the same failure differently; none overwrites another

        def change(obj: Obj) -> None:
            set_condition(obj, 'Available', health.status, now, reason=health.reason, message=health.message)

        await self._own.change_status(KIND, entry.obj, change)
        if health.status == 'False':
            self._aggregator.outages[name, health.reason] += 1


def _failed(url: str, why: str) -> str:
    return f'failing or missing response from {url}: Get "{url}": {why}'
