"""What real clusters have many of. Each state can be filled, read as a whole, and changed by one small operation."""

import asyncio
import base64
import contextlib
import random
from typing import ClassVar

import orjson

from bench.api.harness import pod
from bench.definitions import LARGE, SMALL, schema
from bench.growth import holds
from bench.growth.api_client import JSON, METADATA, PROTOBUF, TABLE, YAML, ApiClient
from kapi.server import openapiv2
from kcore.meta.gvk import CRDS
from kcore.meta.objects import Obj

CORE = '/api/v1/namespaces/default'
RBAC = '/apis/rbac.authorization.k8s.io/v1'
AGGREGATED = f'{JSON};g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList'
ESTABLISH_S = 0.06
"""About the time after which a new definition is served."""
YAML_ITEMS = 20
"""A list in YAML is read only up to this limit, because it costs thirty times as much as one in JSON."""


def named(name: str, **fields: object) -> Obj:
    return {'metadata': {'name': name, 'labels': {'app': name}}, **fields}


class State:
    """Many objects of one kind."""

    path: ClassVar[str]
    """The collection in which the objects are created."""
    forms: ClassVar[tuple[str, ...]] = (JSON, PROTOBUF, TABLE, METADATA)

    def __init__(self, client: ApiClient, count: int) -> None:
        self.client = client
        self.count = count

    def make(self, name: str) -> Obj:
        return named(name)

    async def fill(self) -> None:
        self.start = (await self.client.ask('GET', f'{self.path}?limit=1'))['metadata']['resourceVersion']
        await self.client.create((self.path, self.make(f'x{number}')) for number in range(self.count))

    async def read(self) -> None:
        """Do the requests whose work grows with the number of objects."""
        await self.read_in_all_forms(self.path)

    async def read_in_all_forms(self, path: str) -> None:
        await self.client.read(f'{path}?labelSelector=app=x1')
        for form in self.forms:
            await self.client.read(path, form)
        await self.client.read(path, encoding='gzip')
        await self.client.read(f'{path}?limit={YAML_ITEMS}', YAML)
        for form in (JSON, TABLE):
            await self.client.watch(f'{path}?watch=true', self.count, form)

    async def change(self, number: int) -> None:
        """Do one small operation."""
        await self.client.ask('POST', self.path, self.make(f'small{number}'))


class Secrets(State):
    """Secrets of 300 kB that do not compress, as Helm leaves them."""

    path = f'{CORE}/secrets'
    _release = base64.b64encode(random.Random(1).randbytes(225_000)).decode()

    def make(self, name: str) -> Obj:
        return named(name, data={'release': self._release})

    async def change(self, number: int) -> None:
        await self.client.ask('POST', self.path, named(f'small{number}'))


class Namespaces(State):
    path = '/api/v1/namespaces'


class Leases(State):
    path = '/apis/coordination.k8s.io/v1/namespaces/default/leases'

    def make(self, name: str) -> Obj:
        return named(name, spec={'holderIdentity': name, 'leaseDurationSeconds': 40})


class Events(State):
    """Events, which are read in both of their API groups, and by a watch that resumes from before the first."""

    path = f'{CORE}/events'

    def make(self, name: str) -> Obj:
        subject = {'kind': 'Pod', 'namespace': 'default', 'name': name}
        return named(name, involvedObject=subject, type='Normal', reason='Pulled', message='The image is present. ' * 4)

    async def read(self) -> None:
        await self.client.watch(f'{self.path}?watch=true&resourceVersion={self.start}&labelSelector=app=x1', 1)
        await self.read_in_all_forms(self.path)
        await self.read_in_all_forms('/apis/events.k8s.io/v1/events')


class FinishedJobs(State):
    """Jobs that have failed. They are also deleted as a collection, in a dry run, which waits for no write."""

    path = '/apis/batch/v1/namespaces/default/jobs'

    def make(self, name: str) -> Obj:
        spec = orjson.loads(pod(name))['spec'] | {'restartPolicy': 'Never'}
        return named(name, spec={'template': {'spec': spec}})

    async def fill(self) -> None:
        await super().fill()
        conditions = [{'type': kind, 'status': 'True'} for kind in ('FailureTarget', 'Failed')]
        status = {'startTime': '2026-01-01T00:00:00Z', 'failed': 1, 'conditions': conditions}
        for number in range(self.count):
            await self.client.ask('PATCH', f'{self.path}/x{number}/status', {'status': status})

    async def read(self) -> None:
        await super().read()
        await self.client.ask('DELETE', f'{self.path}?dryRun=All')


class Services(State):
    """Services, each with an EndpointSlice. The repair of their addresses runs meanwhile."""

    path = f'{CORE}/services'
    slices = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices'

    def make(self, name: str) -> Obj:
        return named(name, spec={'ports': [{'port': 80}], 'selector': {'app': name}})

    async def fill(self) -> None:
        await super().fill()
        endpoints = {'addressType': 'IPv4', 'endpoints': [{'addresses': [f'10.0.0.{n}']} for n in (1, 2, 3)]}
        await self.client.create((self.slices, named(f'x{number}', **endpoints)) for number in range(self.count))

    async def read(self) -> None:
        await super().read()
        await self.read_in_all_forms(self.slices)


class RoleBindings(State):
    """Bindings, each with its own role and user. The small operation is a new binding, and a decision that needs it."""

    path = f'{RBAC}/namespaces/default/rolebindings'

    def make(self, name: str) -> Obj:
        role = name if name.startswith('x') else 'x0'
        return named(name, roleRef={'kind': 'Role', 'name': role}, subjects=[{'kind': 'User', 'name': name}])

    async def fill(self) -> None:
        rules = [{'apiGroups': [''], 'resources': ['pods'], 'verbs': ['get']}]
        roles = f'{RBAC}/namespaces/default/roles'
        await self.client.create((roles, named(f'x{number}', rules=rules)) for number in range(self.count))
        await super().fill()

    async def read(self) -> None:
        await self._review('x0')
        await super().read()

    async def change(self, number: int) -> None:
        await super().change(number)
        await self._review(f'small{number}')

    async def _review(self, user: str) -> None:
        spec = {'user': user, 'resourceAttributes': {'namespace': 'default', 'verb': 'get', 'resource': 'pods'}}
        await self.client.ask('POST', '/apis/authorization.k8s.io/v1/subjectaccessreviews', {'spec': spec})


class PodsUnderQuota(State):
    path = f'{CORE}/pods'

    def make(self, name: str) -> Obj:
        made: Obj = orjson.loads(pod(name))
        return made

    async def fill(self) -> None:
        await self.client.ask('POST', f'{CORE}/serviceaccounts', named('default'))
        await super().fill()
        hard = {'pods': '1M', 'requests.cpu': '1M'}
        await self.client.ask('POST', f'{CORE}/resourcequotas', named('pods', spec={'hard': hard}))
        # Kubernetes admits nothing before a controller has written the usage.
        status = {'hard': hard, 'used': {'pods': str(self.count), 'requests.cpu': f'{10 * self.count}m'}}
        await self.client.ask('PATCH', f'{CORE}/resourcequotas/pods/status', {'status': status})

    async def read(self) -> None:
        await self.client.read(f'{self.path}?fieldSelector=spec.nodeName=none')
        await super().read()


class Watchers(State):
    """Open watches, each of its own ConfigMap, as node agents have them. The small operation is a passing watch."""

    path = f'{CORE}/configmaps'

    async def fill(self) -> None:
        await super().fill()
        # Each watch takes a connection, whose handshake would cost ten times as much as the watch.
        await asyncio.gather(*(self.client.read('/livez') for _ in range(self.count + 2 * holds.REPEATS)))

    async def read(self) -> None:
        self.watches = contextlib.AsyncExitStack()  # they end with the client
        for number in range(self.count):
            stream = await self.watches.enter_async_context(self.client.open('GET', self._watch(f'x{number}')))
            await stream.readline()

    async def change(self, number: int) -> None:
        await super().change(number)
        await self.client.watch(self._watch(f'small{number}'), 1)

    def _watch(self, name: str) -> str:
        return f'{self.path}?watch=true&fieldSelector=metadata.name={name}'


def definition(group: str, plural: str, spec: Obj, versions: tuple[str, ...] = ('v1',)) -> Obj:
    """A CustomResourceDefinition whose versions have one schema. The first is stored."""
    root = {'openAPIV3Schema': {'type': 'object', 'properties': {'spec': spec}}}
    served = [{'name': name, 'served': True, 'storage': name == versions[0], 'schema': root} for name in versions]
    names = {'plural': plural, 'kind': plural.capitalize()}
    return named(f'{plural}.{group}', spec={'group': group, 'scope': 'Cluster', 'names': names, 'versions': served})


class Definitions(State):
    """Definitions in groups of ten. Most have 35 kB, and every thirtieth has 550 kB."""

    path = CRDS.path()

    async def fill(self) -> None:
        for number in range(self.count):
            levels = LARGE if number % 30 == 29 else 2
            await self._declare(f'group{number // 10}.example', f'things{number}', levels)

    async def read(self) -> None:
        for media in (openapiv2.MEDIA_TYPE, JSON):
            await self.client.read('/openapi/v2', media)
        await self.client.read('/openapi/v3')
        await self.client.read('/apis', AGGREGATED)
        for form in (JSON, TABLE, METADATA):
            await self.client.read(self.path, form)

    async def change(self, number: int) -> None:
        await self._declare('small.example', f'small{number}', SMALL)

    async def _declare(self, group: str, plural: str, levels: int) -> None:
        await self.client.ask('POST', self.path, definition(group, plural, schema(levels, plural)))
        await asyncio.sleep(ESTABLISH_S)  # so that the number of requests is the same in most runs
        await self.client.until(f'/apis/{group}/v1/{plural}')


class CustomObjects(State):
    """Custom resources of 8 kB. They are read in a version that is not stored, after an edit of their definition."""

    path = '/apis/bench.example/v1/things'
    converted = '/apis/bench.example/v2/things'
    forms = (JSON, TABLE, METADATA)
    _edits = 0

    def make(self, name: str) -> Obj:
        texts = {f'key{number}': 'v' * 200 for number in range(36)}
        return named(name, apiVersion='bench.example/v1', kind='Things', spec={'texts': texts})

    async def fill(self) -> None:
        await self.client.ask('POST', CRDS.path(), self._definition())
        await self.client.until(self.path)
        await super().fill()

    async def read(self) -> None:
        await self.edit()
        await self.read_in_all_forms(self.converted)

    async def edit(self) -> None:
        """Change a default in the definition, and wait until it is served."""
        self._edits += 1
        await self.client.ask('PATCH', CRDS.path(name='things.bench.example'), self._definition())
        await self.client.until(f'{self.converted}/x0', lambda obj: obj['spec'].get('edits') == self._edits)

    def _definition(self) -> Obj:
        fields: Obj = {'texts': {'type': 'object', 'additionalProperties': {'type': 'string'}}}
        if self._edits:  # a default from the start would be stored in the objects
            fields['edits'] = {'type': 'integer', 'default': self._edits}
        return definition('bench.example', 'things', {'type': 'object', 'properties': fields}, ('v1', 'v2'))
