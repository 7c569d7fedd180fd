"""One valid object of each kind that a side serves, with its subresources."""

from collections.abc import Iterator
from functools import partial

from kcore.meta.objects import Obj
from tests.twin.cases._objects import named, thing, things
from tests.twin.session import Session, root_of
from tests.twin.values import samples

_SETTLED_BY = {'APIService': 'Available', 'FlowSchema': 'Dangling'}
"""The conditions that the API server itself adds soon after a create."""


def each_kind(api: Session) -> Iterator[tuple[Obj, list[str]]]:
    """Yield an object of each stored kind and of a custom one, and its subresources that can be read and patched.

    The object is not created. What the caller creates is deleted before the next kind.
    """
    api.define(things())
    objects = [thing(spec={'replicas': 1})]
    for key, bodies in samples()['kinds'].items():
        api_version, kind = key.split()
        name = f'{api.namespace}-twin' if kind == 'Namespace' else 'twin'  # without controllers, none is ever gone
        objects.append(named(api_version, kind, name) | bodies[0])
    for obj in objects:
        plural = api.collection(obj).rpartition('/')[2]
        patchable = _patchable(api, obj['apiVersion'])
        if plural not in patchable:
            continue
        subresources = {name.partition('/')[2] for name in patchable if name.startswith(f'{plural}/')}
        api.note = f'{obj["apiVersion"]} {obj["kind"]}'
        with api.temporary():
            yield obj, sorted(subresources - {'proxy'})


def _patchable(api: Session, api_version: str) -> list[str]:
    with api.unobserved():
        answer = api.send('GET', root_of(api_version))
    resources = answer.body['resources'] if answer.ok else ()
    return [resource['name'] for resource in resources if 'patch' in resource['verbs']]


def given_and_settled(api: Session, obj: Obj) -> None:
    """Create an object, and wait until the API server has added its own conditions."""
    api.given(obj)
    if obj['kind'] == 'CustomResourceDefinition':
        api.wait_for_kind(obj)
    elif obj['kind'] in _SETTLED_BY:
        api.until(partial(api.condition, obj, _SETTLED_BY[obj['kind']]))
