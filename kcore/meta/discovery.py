"""Reads the discovery documents, in which an API server lists its groups, versions and resources."""

from collections.abc import Iterator
from typing import NamedTuple

from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

AGGREGATED = ','.join(
    [
        'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList',
        'application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList',
        'application/json',
    ]
)
"""The Accept header that asks for all resources in one answer. An older server lists only the versions."""


class ServedResource(NamedTuple):
    """One resource that the server serves."""

    resource: Resource
    singular: str
    short: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ()
    subresources: tuple[str, ...] = ()

    @property
    def label(self) -> str:
        """The prefix of an object's name in output, such as `pod` or `deployment.apps`."""
        group = self.resource.group
        return f'{self.resource.kind.lower()}.{group}' if group else self.resource.kind.lower()


class GroupVersion(NamedTuple):
    """One version of a group."""

    group: str
    name: str
    preferred: bool
    known: tuple[ServedResource, ...] | None = None
    """The version's resources. If None, fetch the document at `path` and parse it with `parse_resources`."""
    stale: bool = False
    """Whether the server behind this version has not answered."""

    @property
    def api_version(self) -> str:
        return f'{self.group}/{self.name}' if self.group else self.name

    @property
    def path(self) -> str:
        return f'/apis/{self.api_version}' if self.group else f'/api/{self.name}'


def parse_versions(body: Obj) -> Iterator[GroupVersion]:
    """The versions in the answer at `/api` or `/apis`, aggregated or not."""
    for n, name in enumerate(body.get('versions') or ()):
        yield GroupVersion('', name, n == 0)
    for group in body.get('groups') or ():
        listed = filter(None, (group.get('preferredVersion'), *(group.get('versions') or ())))
        for n, api_version in enumerate(dict.fromkeys(version['groupVersion'] for version in listed)):
            group_name, _, name = api_version.rpartition('/')
            yield GroupVersion(group_name, name, n == 0)
    for item in body.get('items') or ():
        group = (item.get('metadata') or {}).get('name') or ''
        for n, version in enumerate(item.get('versions') or ()):
            known = tuple(_aggregated(group, version))
            yield GroupVersion(group, version['version'], n == 0, known, version.get('freshness') == 'Stale')


def _aggregated(group: str, version: Obj) -> Iterator[ServedResource]:
    for r in version.get('resources') or ():
        kind = (r.get('responseKind') or {}).get('kind')
        if kind:
            resource = Resource(group, version['version'], r['resource'], kind, r.get('scope') == 'Namespaced')
            below = tuple(s['subresource'] for s in r.get('subresources') or ())
            yield _known(resource, r.get('singularResource'), r, below)


def parse_resources(version: GroupVersion, body: Obj) -> Iterator[ServedResource]:
    """The resources in the answer at a version's path."""
    listed = body.get('resources') or ()
    for r in listed:
        if '/' not in r['name']:
            resource = Resource(version.group, version.name, r['name'], r['kind'], bool(r.get('namespaced')))
            below = tuple(s['name'].partition('/')[2] for s in listed if s['name'].startswith(f'{r["name"]}/'))
            yield _known(resource, r.get('singularName'), r, below)


def _known(resource: Resource, singular: str | None, entry: Obj, subresources: tuple[str, ...]) -> ServedResource:
    short, categories, verbs = (tuple(entry.get(key) or ()) for key in ('shortNames', 'categories', 'verbs'))
    return ServedResource(resource, singular or resource.kind.lower(), short, categories, verbs, subresources)
