"""Discovery: which groups, versions and resources there are, in the legacy and in the aggregated form.

Both are made from the catalog, cached until it changes, and carry an ETag of their content. Sources: apiserver
pkg/endpoints/discovery, pkg/endpoints/discovery/aggregated.
"""

import base64
import hashlib
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Protocol

import orjson

from kapi.aggregation.aggregator import Aggregator
from kapi.errors import ApiError, NotFound, UnknownPath
from kapi.registry.catalog import Catalog, version_rank
from kapi.registry.kind import Kind
from kapi.schemas.builtin import builtin_definitions, empty_metadata
from kapi.server.negotiation import clauses
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

GROUP_PRIORITY = (
    '', 'apiregistration.k8s.io', 'apps', 'events.k8s.io', 'authentication.k8s.io', 'authorization.k8s.io',
    'autoscaling', 'batch', 'certificates.k8s.io', 'networking.k8s.io', 'policy', 'rbac.authorization.k8s.io',
    'storage.k8s.io', 'admissionregistration.k8s.io', 'apiextensions.k8s.io', 'scheduling.k8s.io',
    'coordination.k8s.io', 'node.k8s.io', 'discovery.k8s.io', 'resource.k8s.io', 'flowcontrol.apiserver.k8s.io',
    'storagemigration.k8s.io',
)  # fmt: skip
"""Order in which clients resolve a short name that several groups have; unlisted groups follow by name."""
_CUSTOM_VERBS = ('delete', 'deletecollection', 'get', 'list', 'patch', 'create', 'update', 'watch')
_METRICS = 'metrics.k8s.io'


def unknown_path(path: str) -> ApiError:
    """The 404 for an unknown path: a Status below a built-in group, and plain text elsewhere."""
    root, _, rest = path.strip('/').partition('/')
    group = rest.partition('/')[0]
    built_in = root == 'api' or (root == 'apis' and group in GROUP_PRIORITY)
    return NotFound.route() if built_in else UnknownPath(path)


def groups_of(kinds: Iterable[Kind]) -> dict[str, dict[str, list[Kind]]]:
    """Group kinds by API group and version. Groups are sorted by priority, versions best first, and kinds by plural."""
    found: dict[str, dict[str, list[Kind]]] = {}
    for kind in kinds:
        found.setdefault(kind.resource.group, {}).setdefault(kind.resource.version, []).append(kind)
    priority = {g: i for i, g in enumerate(GROUP_PRIORITY)}
    ordered = sorted(found, key=lambda g: (priority.get(g, len(priority)), g))
    return {
        g: {v: sorted(found[g][v], key=lambda k: k.resource.plural) for v in sorted(found[g], key=version_rank)}
        for g in ordered
    }


class Advertised(Protocol):
    """The discovery entry of a `kapi.server.routes.Subresource`."""

    @property
    def name(self) -> str: ...
    @property
    def verbs(self) -> tuple[str, ...]: ...
    @property
    def body(self) -> Resource | None: ...


SubresourcesOf = Callable[[Kind], Sequence[Advertised]]


def _verbs(kind: Kind) -> list[str]:
    return sorted(kind.verbs, key=_CUSTOM_VERBS.index if kind.edition else None)


def _in_order(kind: Kind, subresources: Sequence[Advertised]) -> Sequence[Advertised]:
    return subresources if kind.edition else sorted(subresources, key=lambda sub: sub.name)


def _response_kind(kind: Kind, body: Resource) -> Obj:
    """A subresource's `responseKind`. A built-in resource leaves out its own group and version."""
    if not kind.edition and body.api_version == kind.resource.api_version:
        return {'group': '', 'version': '', 'kind': body.kind}
    return {'group': body.group, 'version': body.version, 'kind': body.kind}


class Discovery:
    """The discovery documents by path. They are rebuilt when the catalog has changed."""

    def __init__(self, catalog: Catalog, aggregator: Aggregator, subresources_of: SubresourcesOf) -> None:
        self._subresources_of = subresources_of
        self._catalog = catalog
        self._aggregator = aggregator
        self._generation = (-1, -1)
        self._builders: dict[str, Callable[[], Obj]] = {}
        """What makes the list of resources at each version's path. Most clients ask for few of them."""
        self._documents: dict[str, bytes] = {}
        self._tagged: dict[tuple[str, str], tuple[bytes, str]] = {}
        """The aggregated documents with their ETags, by path and version."""

    def legacy(self, path: str) -> bytes | None:
        """The document at `/api`, `/apis`, `/api/v1`, `/apis/G` or `/apis/G/V`; None when there is none."""
        self._refresh()
        if path in self._builders and path not in self._documents:
            self._documents[path] = orjson.dumps(self._builders[path]())
        return self._documents.get(path)

    def aggregated(self, path: str, version: str) -> tuple[bytes, str]:
        """The aggregated discovery document of `/api` or `/apis`, in version v2 or v2beta1, and its ETag."""
        self._refresh()
        if (path, version) not in self._tagged:
            body = orjson.dumps(self._aggregated(core=path == '/api', version=version))
            self._tagged[path, version] = body, f'"{hashlib.sha512(body).hexdigest().upper()}"'
        return self._tagged[path, version]

    def _groups(self) -> dict[str, dict[str, list[Kind]]]:
        """The API groups that this server serves itself.

        While a metrics-server serves a version of the metrics group, the other built-in version is hidden, so that
        clients do not prefer it.
        """
        groups = groups_of(self._catalog)
        taken = {remote.version for remote in self._aggregator.remotes() if remote.group == _METRICS}
        if taken:
            groups[_METRICS] = {
                version: kinds for version, kinds in groups.get(_METRICS, {}).items() if version in taken
            }
        return groups

    def _refresh(self) -> None:
        remotes = self._aggregator.remotes()
        generation = (self._catalog.generation, self._aggregator.generation)
        if self._generation == generation:
            return
        self._generation = generation
        self._builders.clear()
        self._tagged.clear()
        groups = self._groups()
        own = {g: dict(versions) for g, versions in groups.items()}
        for remote in remotes:
            groups.setdefault(remote.group, {}).setdefault(remote.version, [])
        found: dict[str, Obj] = {
            '/api': {'kind': 'APIVersions', 'versions': list(groups.get('', {})), 'serverAddressByClientCIDRs': []},
            '/apis': {
                'kind': 'APIGroupList',
                'apiVersion': 'v1',
                'groups': [_group(g, groups[g]) for g in groups if g],
            },
        }
        for group, versions in groups.items():
            if group:
                found[f'/apis/{group}'] = {'kind': 'APIGroup', 'apiVersion': 'v1', **_group(group, versions)}
            for version, kinds in own.get(group, {}).items():
                path = f'/apis/{group}/{version}' if group else f'/api/{version}'
                api_version = f'{group}/{version}' if group else version
                self._builders[path] = partial(_resource_list, api_version, kinds, self._subresources_of)
        self._documents = {path: orjson.dumps(body) for path, body in found.items()}

    def _aggregated(self, *, core: bool, version: str) -> Obj:
        items = []
        found: dict[str, dict[str, Obj]] = {
            group: {
                v: _version(v, [_aggregated_resource(k, self._subresources_of(k)) for k in kinds])
                for v, kinds in versions.items()
            }
            for group, versions in self._groups().items()
            if (group == '') == core
        }
        for remote in self._aggregator.remotes():
            fresh = 'Current' if remote.available and remote.resources is not None else 'Stale'
            version_of_remote = _version(remote.version, remote.resources or [], fresh)
            found.setdefault(remote.group, {})[remote.version] = version_of_remote
        for group, versions in found.items():
            if (group == '') != core:
                continue
            listed = list(versions.values())
            meta = ({'name': group} if group else {}) | empty_metadata(self._catalog.gates)
            items.append({'metadata': meta, 'versions': listed})
        return {
            'kind': 'APIGroupDiscoveryList',
            'apiVersion': f'apidiscovery.k8s.io/{version}',
            'metadata': {},
            'items': items,
        }


def _version(version: str, resources: list[Obj], freshness: str = 'Current') -> Obj:
    return {'version': version, **({'resources': resources} if resources else {}), 'freshness': freshness}


def _group(name: str, versions: Iterable[str]) -> Obj:
    listed = [{'groupVersion': f'{name}/{v}', 'version': v} for v in versions]
    return {'name': name, 'versions': listed, 'preferredVersion': listed[0]}


def _resource_list(group_version: str, kinds: Iterable[Kind], subresources_of: SubresourcesOf) -> Obj:
    resources: list[Obj] = []
    for kind in kinds:
        r = kind.resource
        entry: Obj = {
            'name': r.plural,
            'singularName': kind.singular or r.kind.lower(),
            'namespaced': r.namespaced,
            'kind': r.kind,
            'verbs': _verbs(kind),
        }
        if kind.short:
            entry['shortNames'] = list(kind.short)
        if kind.categories:
            entry['categories'] = list(kind.categories)
        if 'create' in kind.verbs and 'get' in kind.verbs:
            entry['storageVersionHash'] = _storage_hash(kind)
        resources.append(entry)
        for sub in _in_order(kind, subresources_of(kind)):
            body = sub.body or r
            found: Obj = {
                'name': f'{r.plural}/{sub.name}',
                'singularName': '',
                'namespaced': r.namespaced,
                'kind': body.kind,
                'verbs': sorted(sub.verbs),
            }
            if body.api_version != r.api_version:
                found['group'] = body.group
                found['version'] = body.version
            resources.append(found)
    versioned = {'apiVersion': 'v1'} if '/' in group_version else {}
    return {'kind': 'APIResourceList', **versioned, 'groupVersion': group_version, 'resources': resources}


def _storage_hash(kind: Kind) -> str:
    r = kind.storage or kind.resource
    version = (
        kind.conversion.storage_version.partition('/')[2]
        if kind.conversion
        else builtin_definitions(kind.strategy.gates).stored.get(f'{r.group}/{r.version}/{r.kind}', r.version)
    )
    return base64.b64encode(hashlib.sha256(f'{r.group}/{version}/{r.kind}'.encode()).digest()[:8]).decode()


def _aggregated_resource(kind: Kind, subresources: Sequence[Advertised]) -> Obj:
    r = kind.resource
    entry: Obj = {
        'resource': r.plural,
        'responseKind': _response_kind(kind, r),
        'scope': 'Namespaced' if r.namespaced else 'Cluster',
        'singularResource': kind.singular or r.kind.lower(),
        'verbs': _verbs(kind),
    }
    if kind.short:
        entry['shortNames'] = list(kind.short)
    if kind.categories:
        entry['categories'] = list(kind.categories)
    if subresources:
        entry['subresources'] = [_aggregated_subresource(kind, s) for s in _in_order(kind, subresources)]
    return entry


def _aggregated_subresource(kind: Kind, sub: Advertised) -> Obj:
    return {
        'subresource': sub.name,
        'responseKind': _response_kind(kind, sub.body or kind.resource),
        'verbs': sorted(sub.verbs),
    }


def asked_version(accept: str) -> str:
    """v2 or v2beta1 when the client prefers the aggregated form, else empty."""
    for clause in clauses(accept):
        if clause.media not in {'application/json', '*/*', 'application/*'}:
            continue
        if clause.param('as') == 'APIGroupDiscoveryList' and clause.param('g') == 'apidiscovery.k8s.io':
            if clause.param('v') in {'v2', 'v2beta1'}:
                return clause.param('v')
            continue
        return ''
    return ''
