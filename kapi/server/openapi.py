"""OpenAPI v3: an index and one document per group-version. The hash in the index is of the content."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable

import orjson

from kapi.aggregation.aggregator import Aggregator
from kapi.registry.catalog import Catalog
from kapi.registry.kind import Kind
from kapi.schemas.openapi import KINDS, META, referred
from kapi.server import openapiv2
from kapi.server.discovery import Advertised, groups_of
from kapi.server.openapipaths import Paths, discovery_path
from kapi.server.schemas import Schemas
from kcore.meta.objects import Obj


class OpenApi:
    """The OpenAPI documents by their path below /openapi/v3/. They are rebuilt when the catalog has changed."""

    def __init__(
        self,
        catalog: Catalog,
        schemas: Schemas,
        aggregator: Aggregator,
        subresources: Callable[[Kind], Iterable[Advertised]],
    ) -> None:
        self._subresources = subresources
        self._catalog = catalog
        self._schemas = schemas
        self._aggregator = aggregator
        self._generation = -1
        self._kinds: dict[str, list[Kind]] = {}
        self._documents: dict[str, tuple[bytes, str]] = {}
        self._v2: dict[bool, tuple[bytes, str]] = {}
        """The v2 document and its hash, keyed by whether it is protobuf."""

    def index(self) -> bytes:
        self._refresh()
        paths = {}
        for name in self._kinds:
            _, digest = self._document(name)
            paths[name] = {'serverRelativeURL': f'/openapi/v3/{name}?hash={digest}'}
        for remote in self._aggregator.remotes():
            if remote.openapi_url:
                paths[f'apis/{remote.group}/{remote.version}'] = {'serverRelativeURL': remote.openapi_url}
        return orjson.dumps({'paths': paths})

    def document(self, name: str) -> tuple[bytes, str] | None:
        """The OpenAPI v3 document of a name such as `api/v1` or `apis/apps/v1`, and its hash."""
        self._refresh()
        return self._document(name) if name in self._kinds else None

    def v2(self, *, protobuf: bool) -> tuple[bytes, str]:
        """The OpenAPI v2 document, as protobuf or JSON, and its hash."""
        self._refresh()
        if protobuf not in self._v2:
            swagger = openapiv2.swagger(self._build(kinds) for kinds in self._kinds.values())
            body = openapiv2.encode(swagger) if protobuf else orjson.dumps(swagger)
            self._v2[protobuf] = (body, hashlib.sha512(body).hexdigest().upper())
        return self._v2[protobuf]

    def _refresh(self) -> None:
        if self._generation == self._catalog.generation:
            return
        self._generation = self._catalog.generation
        before = self._kinds
        self._v2 = {}
        self._kinds = {}
        for group, versions in groups_of(self._catalog).items():
            for version, kinds in versions.items():
                self._kinds[f'apis/{group}/{version}' if group else f'api/{version}'] = kinds
        # A definition changes one group's document; the others are kept.
        self._documents = {
            name: document
            for name, document in self._documents.items()
            if name in self._kinds and _same(before[name], self._kinds[name])
        }

    def _document(self, name: str) -> tuple[bytes, str]:
        found = self._documents.get(name)
        if found is None:
            body = orjson.dumps(self._narrowed(self._kinds[name]), option=orjson.OPT_SORT_KEYS)
            found = self._documents[name] = (body, hashlib.sha512(body).hexdigest().upper())
        return found

    def _narrowed(self, kinds: list[Kind]) -> Obj:
        """Build the OpenAPI v3 document of one group and version.

        DeleteOptions and WatchEvent belong to every group, but later Kubernetes releases list only the core group and
        the document's own.
        """
        document = self._build(kinds)
        r = kinds[0].resource
        schemas = document['components']['schemas']
        named = {('', 'v1'), (r.group, r.version)}
        if self._schemas.builtin(r) and self._schemas.gates.is_open(
            'OpenAPI names only its own group for shared kinds'
        ):
            for name in schemas.keys() & {f'{META}.DeleteOptions', f'{META}.WatchEvent'}:
                kept = [gvk for gvk in schemas[name][KINDS] if (gvk['group'], gvk['version']) in named]
                schemas[name] = schemas[name] | {KINDS: kept}
        return document

    def _build(self, kinds: list[Kind]) -> Obj:
        builtin = self._schemas.builtin(kinds[0].resource)
        paths = discovery_path(kinds[0].resource) if builtin else {}
        schemas: Obj = {}
        for kind in kinds:
            paths |= Paths(kind, self._schemas).all(self._subresources(kind))
            schemas |= self._schemas.components(kind)
        return {
            'openapi': '3.0.0',
            'info': {'title': 'Kubernetes', 'version': self._schemas.gates.release},
            'paths': paths,
            'components': {'schemas': referred([paths, schemas], self._schemas.gates) | schemas}
            | ({'securitySchemes': openapiv2.SECURITY} if builtin else {}),
        }


def _same(before: list[Kind], now: list[Kind]) -> bool:
    return len(before) == len(now) and all(a is b for a, b in zip(before, now, strict=True))
