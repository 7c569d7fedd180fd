"""Tries the updates that add, remove, replace and keep one field of a stored object."""

import copy
from dataclasses import dataclass, field
from typing import Any

from kapi.registry.catalog import key_prefix
from tests.support.kapi.cached import store
from tests.support.kapi.kinds.valid import STORED, VALID

NAME = 'oak'
ALL = 'add remove replace'


@dataclass(frozen=True)
class Guarded:
    """A field that a rule looks at, and the updates of it that the rule refuses."""

    resource: str
    """The resource that is written, as in `pods` or `pods/status`."""
    path: str
    """The steps to the field, with spaces between them."""
    first: Any
    second: Any
    refused: str = ALL
    """Some of the updates `add`, `remove`, `replace`, `keep` and `lack`. The last two leave the field as it is."""
    why: str = 'immutable'
    """A part of each refusal."""
    beside: dict[str, Any] = field(default_factory=dict)
    """Further fields of the stored object, by their paths."""

    def __str__(self):
        return f'{self.resource} {self.path}'


def with_field(obj, path, value):
    """A copy of `obj` that has the value at `path`. With None it is unchanged, so a default stays in place."""
    obj = place = copy.deepcopy(obj)
    if value is not None:
        *steps, last = path.split()
        for step in steps:
            place = place[int(step)] if step.isdecimal() else place.setdefault(step, {})
        place[last] = value
    return obj


async def create(api, plural):
    """Create the smallest valid object of a resource. Returns its URL, its key for `store`, and the object."""
    resource = STORED[plural].resource
    sample = {'metadata': {'name': NAME}, **VALID[plural]}
    if plural == 'pods':
        await create(api, 'serviceaccounts')
        sample = with_field(sample, 'spec serviceAccountName', NAME)
    created = await api.post(resource.path('default'), sample)
    assert created.status == 201, created.text
    key = key_prefix(resource).removeprefix('/registry/') + (f'default/{NAME}' if resource.namespaced else NAME)
    del created.json['metadata']['resourceVersion']
    return resource.path('default', NAME), key, created.json


async def assert_guarded(world, writer, row):
    """Check that `writer` is refused the updates that the row lists, for its reason, and no others."""
    plural, _, subresource = row.resource.partition('/')
    url, key, plain = await create(await world.user('admin', 'system:masters'), plural)
    for path, value in row.beside.items():
        plain = with_field(plain, path, value)
    updates = {
        'add': (None, row.first),
        'remove': (row.first, None),
        'replace': (row.first, row.second),
        'keep': (row.first, row.first),
        'lack': (None, None),
    }
    refusals = {}
    for update, (before, after) in updates.items():
        # The stored object bypasses admission, as one does that is older than the rule.
        await store(world.server.cache, key, with_field(plain, row.path, before))
        version = str(await world.server.cache.fresh())
        body = with_field(with_field(plain, row.path, after), 'metadata resourceVersion', version)
        response = await writer.put(f'{url}/{subresource}'.rstrip('/'), body, params={'dryRun': 'All'})
        if response.status != 200:
            refusals[update] = response.json['message']
    assert list(refusals) == row.refused.split(), refusals
    assert [message for message in refusals.values() if row.why not in message] == []
