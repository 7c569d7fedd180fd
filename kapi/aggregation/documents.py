"""Reads what an aggregated server says of itself: its discovery in both forms, and its OpenAPI index. Pure.

The result goes into this server's own discovery, where one wrong type would break every client. So each function
raises ValueError for one. Source: kube-aggregator pkg/apiserver/handler_discovery.go.
"""

from dataclasses import dataclass, field
from typing import Annotated

from kcore import gostruct
from kcore.meta.objects import Obj


@dataclass(frozen=True, slots=True)
class _Type:
    group: str = ''
    version: str = ''
    kind: str = ''

    def as_json(self) -> Obj:
        return {'group': self.group, 'version': self.version, 'kind': self.kind}


@dataclass(slots=True)
class _Subresource:
    subresource: str = ''
    response_kind: _Type = field(default_factory=_Type)
    accepted_types: tuple[_Type, ...] = ()
    verbs: tuple[str, ...] = ()

    def as_json(self) -> Obj:
        return {
            'subresource': self.subresource,
            'responseKind': self.response_kind.as_json(),
            'verbs': self.verbs,
            **_filled(acceptedTypes=[one.as_json() for one in self.accepted_types]),
        }


@dataclass(slots=True)
class _Resource:
    resource: str = ''
    scope: str = ''
    response_kind: _Type = field(default_factory=_Type)
    singular_resource: str = ''
    verbs: tuple[str, ...] = ()
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    subresources: tuple[_Subresource, ...] = ()

    def as_json(self) -> Obj:
        subresources = [one.as_json() for one in self.subresources]
        return {
            'resource': self.resource,
            'responseKind': self.response_kind.as_json(),
            'scope': self.scope,
            'singularResource': self.singular_resource,
            'verbs': self.verbs,
            **_filled(shortNames=self.short_names, categories=self.categories, subresources=subresources),
        }


@dataclass(slots=True)
class _Version:
    version: str = ''
    resources: tuple[_Resource, ...] = ()


@dataclass(slots=True)
class _Metadata:
    name: str = ''


@dataclass(slots=True)
class _Group:
    metadata: _Metadata = field(default_factory=_Metadata)
    versions: tuple[_Version, ...] = ()


@dataclass(slots=True)
class _Groups:
    items: tuple[_Group, ...] = ()


@dataclass(frozen=True, slots=True)
class _LegacyResource(_Type):
    name: str = ''
    singular_name: str = ''
    namespaced: bool = False
    verbs: tuple[str, ...] = ()
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()


@dataclass(slots=True)
class _LegacyList:
    resources: tuple[_LegacyResource, ...] = ()


@dataclass(slots=True)
class _Link:
    url: Annotated[str, 'serverRelativeURL'] = ''


@dataclass(slots=True)
class _Index:
    paths: dict[str, _Link] = field(default_factory=dict)


def aggregated_resources(body: bytes, group: str, version: str) -> list[Obj]:
    """The resources of one group version in an APIGroupDiscoveryList."""
    groups = gostruct.read_json(_Groups, body).items
    versions = {(item.metadata.name, one.version): one for item in groups for one in item.versions}
    return [resource.as_json() for resource in versions.get((group, version), _Version()).resources]


def legacy_resources(body: bytes) -> list[Obj]:
    """The resources of an APIResourceList, in the aggregated form.

    A subresource may come before its parent, or have none, as the metrics of custom.metrics.k8s.io do.
    """
    parents: dict[str, Obj] = {}
    for one in sorted(gostruct.read_json(_LegacyList, body).resources, key=lambda one: '/' in one.name):
        name, slash, subresource = one.name.partition('/')
        scope = 'Namespaced' if one.namespaced else 'Cluster'
        if not slash:
            resource = _Resource(name, scope, one, one.singular_name, one.verbs, one.short_names, one.categories)
            parents[name] = resource.as_json()
            continue
        parent = parents.setdefault(name, _Resource(name, scope).as_json())
        if parent['scope'] != scope:
            raise ValueError(f'{one.name} has another scope than {name}')
        parent.setdefault('subresources', []).append(_Subresource(subresource, one, verbs=one.verbs).as_json())
    return [*parents.values()]


def openapi_url(body: bytes, group: str, version: str) -> str:
    """The URL of a group version's document in the index of OpenAPI v3; empty if it has none."""
    return gostruct.read_json(_Index, body, any_case=True).paths.get(f'apis/{group}/{version}', _Link()).url


def _filled(**fields: object) -> Obj:
    return {name: value for name, value in fields.items() if value}
