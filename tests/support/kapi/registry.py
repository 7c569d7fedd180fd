"""The registry without a server, and an admission plugin that a test scripts."""

import copy
from dataclasses import replace

import pytest

from kapi.admission.chain import OPERATIONS, AdmissionChain, DynamicPlugin
from kapi.authn.user import User
from kapi.registry.catalog import Catalog
from kapi.registry.options import DeleteOptions, WriteOptions
from kapi.registry.store import Registry
from kapi.registry.write import STATUS_RULES, WriteContext
from kapi.server.schemas import Schemas
from kapi.worker import Worker
from tests.support.kapi.kinds.valid import STORED, VALID

NAMESPACE = 'shop'
NAME = 'oak'
HELD = {'finalizers': ['example.com/hold']}


class Reviewer(DynamicPlugin):
    """Plays a webhook and a quota. It notes each write that it validates, and reserves one share for it."""

    name = 'Reviewer'
    operations = frozenset(OPERATIONS)

    def __init__(self):
        self.is_matching = True
        """What `matches` returns to the registry. The plugin is called either way."""
        self.patch = None
        """A function that changes the object of each write in place."""
        self.steps = []
        """Async functions, of which each validation runs the next. The writes that they make are not reviewed."""
        self.seen = []
        self.shares = 0
        self._is_in_step = False

    def matches(self, a):
        return self.is_matching

    async def mutate(self, a):
        if self.patch:
            self.patch(a.obj)
            a.is_patched = a.needs_defaults = True

    async def validate(self, a):
        if self._is_in_step:
            return
        self.seen.append(replace(a, obj=copy.deepcopy(a.obj)))
        self.shares += 1
        a.rollbacks.append(self._give_back)
        if self.steps:
            self._is_in_step = True
            try:
                await self.steps.pop(0)()
            finally:
                self._is_in_step = False

    async def _give_back(self):
        self.shares -= 1


def write(*, dry_run=False, patches=False, manager='editor', **fields):
    return WriteContext(User('ada'), WriteOptions(dry_run, manager, patches=patches), **fields)


def status_write(**fields):
    return write(subresource='status', rules=STATUS_RULES, **fields)


class Objects:
    """Writes one object of a resource. The methods return objects, and raise the API's errors."""

    def __init__(self, registry, plural, name=NAME):
        self.registry = registry
        self.name = name
        self.kind = STORED[plural]
        self._namespace = NAMESPACE if self.kind.resource.namespaced else ''

    async def create(self, metadata=None, how=None, **fields):
        """Create the smallest valid object, with these fields in place of its own."""
        r = self.kind.resource
        obj = {'apiVersion': r.api_version, 'kind': r.kind, **VALID[r.plural], **fields}
        obj['metadata'] = {key: value for key, value in {'name': self.name, **(metadata or {})}.items() if value}
        return (await self.registry.create(self.kind, self._namespace, copy.deepcopy(obj), how or write())).obj

    async def update(self, metadata=None, how=None, **fields):
        """Replace these fields of the object and of its metadata."""

        async def transform(draft):
            return draft | copy.deepcopy(fields | {'metadata': draft['metadata'] | (metadata or {})})

        return (await self.registry.update(self.kind, self._namespace, self.name, transform, how or write())).obj

    async def delete(self, how=None, name=None, **options):
        """Returns the object, and whether it was removed."""
        how = how or write(dry_run=options.get('dry_run', False))
        name = name or self.name
        entry, is_gone = await self.registry.delete(self.kind, self._namespace, name, DeleteOptions(**options), how)
        return entry.obj, is_gone

    async def stored(self):
        """The object in the store, or None. Reading it lets the cache catch up."""
        await self.registry.cache.fresh()
        entry = self.registry.cache.peek(self.registry.key(self.kind, self._namespace, self.name))
        return entry and entry.obj


@pytest.fixture
def reviewer():
    return Reviewer()


@pytest.fixture
def registry(cache, env, reviewer):
    schemas = Schemas()
    return Registry(
        cache,
        env,
        AdmissionChain([reviewer]),
        schemas.node,
        Catalog(()),
        conform=schemas.conform,
        worker=Worker(env.disk),
    )


@pytest.fixture
def maps(registry):
    return Objects(registry, 'configmaps')


@pytest.fixture
def pods(registry):
    return Objects(registry, 'pods')
