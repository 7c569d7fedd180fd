"""What a race is, and what one attempt at it may use."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from kclient.api import Client
from kclient.errors import NotFound
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, SERVICEACCOUNTS, Resource
from kcore.meta.objects import Obj, get_path
from tests.lab.upstream import SetupError

LIMIT_S = 100.0
IDLE = 'trap exit TERM; sleep 3600 & wait'


@dataclass
class Attempt:
    """One run of a race. Its namespace and its objects all have the same name."""

    client: Client
    name: str
    image: str
    leftovers: list[tuple[Resource, str]] = field(default_factory=list)
    """The objects outside the namespace, and the namespace itself."""

    async def open(self) -> None:
        await self.create(NAMESPACES, {})
        await self.require(lambda: self.get(SERVICEACCOUNTS, 'default'))
        await self.require(lambda: self.get(CONFIGMAPS, 'kube-root-ca.crt'))

    @property
    def labels(self) -> Obj:
        """The labels of the attempt's objects."""
        return {'race': self.name}

    def container(self, script: str = IDLE, name: str = 'main') -> Obj:
        return {'name': name, 'image': self.image, 'command': ['/bin/sh', '-c', script]}

    def workload(self, replicas: int, pod_spec: Obj) -> Obj:
        template = {'metadata': {'labels': self.labels}, 'spec': pod_spec}
        return {'spec': {'replicas': replicas, 'selector': {'matchLabels': self.labels}, 'template': template}}

    def _namespace(self, resource: Resource) -> str | None:
        return self.name if resource.namespaced else None

    async def create(self, resource: Resource, body: Obj) -> Obj:
        metadata = {'name': self.name, 'labels': self.labels, **body.get('metadata', {})}
        if resource.namespaced:
            metadata['namespace'] = self.name
        head = {'apiVersion': resource.api_version, 'kind': resource.kind, 'metadata': metadata}
        made = await self.client.create(resource, body | head)
        if not resource.namespaced:
            self.leftovers.append((resource, metadata['name']))
        return made

    async def get(self, resource: Resource, name: str = '') -> Obj:
        """Read an object. One that does not exist is empty."""
        try:
            return await self.client.get(resource, name or self.name, self._namespace(resource))
        except NotFound:
            return {}

    async def refusal(self) -> str:
        """Create a Secret as a dry run. Returns the text of its refusal, if there is one."""
        path = f'/api/v1/namespaces/{self.name}/secrets'
        body = {'metadata': {'name': self.name}}
        async with await self.client.request('POST', path, params={'dryRun': 'All'}, body=body) as response:
            return '' if response.ok else await response.text()

    def shows(self, resource: Resource, holds: Callable[[Obj], object]) -> Callable[[], Awaitable[object]]:
        """A check of the attempt's object of this resource."""

        async def check() -> object:
            return holds(await self.get(resource))

        return check

    def has(self, resource: Resource, path: str, value: object) -> Callable[[], Awaitable[object]]:
        return self.shows(resource, lambda obj: get_path(obj, path) == value)

    async def time(self, check: Callable[[], Awaitable[object]], limit_s: float = LIMIT_S) -> float:
        """The seconds until the first check that passes has begun; infinity if none does within the limit."""
        now = asyncio.get_running_loop().time
        began = now()
        while (waited_s := now() - began) < limit_s:
            if await check():
                return waited_s
            await asyncio.sleep(max(0.05, waited_s / 30))
        return math.inf

    async def require(self, check: Callable[[], Awaitable[object]]) -> None:
        """Wait for a step that prepares the race. Raises SetupError."""
        if math.isinf(await self.time(check)):
            raise SetupError(f'the race in the namespace {self.name} could not be prepared')


@dataclass(frozen=True)
class Race:
    """A script that causes something, and waits too briefly for its effect."""

    run: Callable[[Attempt], Awaitable[float]]
    """Returns the seconds from the cause to the effect."""
    patience_s: float
    """The script passes if the effect takes no longer."""
    needs_programs: bool = False
    """Whether simulated pods cannot play it."""
    round: int = 0
    """Races that would share a rate limit are in different rounds."""

    @property
    def name(self) -> str:
        return self.run.__name__.replace('_', '-')
