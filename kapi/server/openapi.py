"""The OpenAPI documents: one of v2, and for v3 an index and one per group-version. Each hash is of the content."""

import asyncio
import hashlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

import orjson

from kapi.aggregation.aggregator import Aggregator
from kapi.registry.catalog import Catalog
from kapi.registry.kind import Kind
from kapi.schemas.openapi import GVK_EXTENSION, META_V1_PACKAGE, referenced_schemas
from kapi.server import openapiv2
from kapi.server.discovery import Advertised, groups_of
from kapi.server.openapipaths import Paths, discovery_path
from kapi.server.schemas import Schemas
from kcore.features import ungated
from kcore.meta.objects import Obj
from kcore.pacing import run_in_slices
from kcore.steps import PAUSE, Steps, at_once

ENCODED_ROW_BYTES = 512
"""The bytes that can be encoded as JSON, or hashed, at the cost of one unit of `kcore.steps`."""
HASHED_BYTES = 1024 * 1024
"""The most bytes that are hashed in one step."""


@dataclass(slots=True)
class _V2Cache:
    """The v2 document in one encoding, and its parts. A changed definition invalidates only its own part."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    generation: int = -1
    """The catalog's generation when the build of `document` began."""
    document: tuple[bytes, str] = (b'', '')
    builtin_kinds: list[Kind] = field(default_factory=list)
    builtin: openapiv2.Part = field(default_factory=openapiv2.Part)
    custom: dict[int, tuple[Kind, openapiv2.Part]] = field(default_factory=dict)
    """The part of each custom kind by the kind's `id`. The kind is kept so that no other object gets that `id`."""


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
        self._v3_lock = asyncio.Lock()
        """Lets concurrent requests share the build of a v3 document."""
        self._v2 = {False: _V2Cache(), True: _V2Cache()}
        """The v2 document, keyed by whether it is protobuf."""

    async def index(self) -> bytes:
        async with self._v3_lock:
            digests = await run_in_slices(self._digests())
        paths = {name: {'serverRelativeURL': f'/openapi/v3/{name}?hash={digest}'} for name, digest in digests.items()}
        for remote in self._aggregator.remotes():
            if remote.openapi_url:
                paths[f'apis/{remote.group}/{remote.version}'] = {'serverRelativeURL': remote.openapi_url}
        return orjson.dumps({'paths': paths})

    async def v3(self, name: str) -> tuple[bytes, str] | None:
        """The OpenAPI v3 document of a name such as `api/v1` or `apis/apps/v1`, and its hash."""
        async with self._v3_lock:
            return await run_in_slices(self._document(name))

    def document(self, name: str) -> tuple[bytes, str] | None:
        """Like `v3`, for a caller that cannot wait."""
        return at_once(self._document(name))

    def _document(self, name: str) -> Steps[tuple[bytes, str] | None]:
        self._refresh()
        kinds = self._kinds.get(name)
        if kinds is None or name in self._documents:
            return self._documents.get(name)
        document = yield from self._narrowed(kinds)
        schemas = document['components']['schemas']
        for key, schema in schemas.items():
            encoded = orjson.dumps(schema, option=orjson.OPT_SORT_KEYS)
            schemas[key] = orjson.Fragment(encoded)
            yield 1 + len(encoded) // ENCODED_ROW_BYTES
        body = orjson.dumps(document, option=orjson.OPT_SORT_KEYS)
        found = body, (yield from _digest([body]))
        self._refresh()
        if _same(kinds, self._kinds.get(name, [])):  # else a definition has changed in a pause
            self._documents[name] = found
        return found

    def _digests(self) -> Steps[dict[str, str]]:
        """The hash of each OpenAPI v3 document, by its name."""
        self._refresh()
        digests = {}
        for name in self._kinds:  # a refresh replaces this dictionary, and does not change it
            found = yield from self._document(name)
            if found is not None:
                digests[name] = found[1]
        return digests

    async def v2(self, *, protobuf: bool) -> tuple[bytes, str]:
        """The OpenAPI v2 document, as protobuf or JSON, and its hash."""
        cache = self._v2[protobuf]
        async with cache.lock:  # concurrent requests share one build
            generation = self._catalog.generation
            if cache.generation != generation:
                cache.document = await run_in_slices(self._build_v2(cache, protobuf=protobuf))
                cache.generation = generation
            return cache.document

    def _build_v2(self, cache: _V2Cache, *, protobuf: bool) -> Steps[tuple[bytes, str]]:
        """Encode the parts that the cache lacks, and join all parts."""
        self._refresh()
        is_builtin = self._schemas.builtin
        groups = [[kind for kind in kinds if is_builtin(kind.resource)] for kinds in self._kinds.values()]
        custom = [kind for kinds in self._kinds.values() for kind in kinds if not is_builtin(kind.resource)]
        builtin = [kind for kinds in groups for kind in kinds]
        if not _same(cache.builtin_kinds, builtin):
            documents = []
            for kinds in filter(None, groups):
                documents.append((yield from self._build(kinds)))  # noqa: PERF401 — a comprehension cannot yield
            cache.builtin = yield from openapiv2.part(documents, protobuf=protobuf)
            cache.builtin_kinds = builtin
            cache.custom = {}
        cache.custom = {id(kind): cache.custom[id(kind)] for kind in custom if id(kind) in cache.custom}
        for kind in custom:
            if id(kind) not in cache.custom:
                document = yield from self._build([kind])
                steps = openapiv2.part([document], protobuf=protobuf, without=cache.builtin.definitions)
                cache.custom[id(kind)] = kind, (yield from steps)
        parts = [cache.builtin, *(part for _, part in cache.custom.values())]
        pieces = openapiv2.pieces(self._info(), parts, protobuf=protobuf)
        digest = yield from _digest(pieces)
        yield PAUSE
        return b''.join(pieces), digest

    def _info(self) -> Obj:
        return {'title': 'Kubernetes', 'version': self._schemas.gates.release}

    def _refresh(self) -> None:
        if self._generation == self._catalog.generation:
            return
        self._generation = self._catalog.generation
        before = self._kinds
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

    def _narrowed(self, kinds: list[Kind]) -> Steps[Obj]:
        """Build the OpenAPI v3 document of one group and version.

        DeleteOptions and WatchEvent belong to every group, but later Kubernetes releases list only the core group and
        the document's own.
        """
        document = yield from self._build(kinds)
        r = kinds[0].resource
        schemas = document['components']['schemas']
        named = {('', 'v1'), (r.group, r.version)}
        if not kinds[0].edition and self._schemas.gates.is_enabled(ungated.OPENAPI_OWN_GROUP_ONLY):
            for name in schemas.keys() & {f'{META_V1_PACKAGE}.DeleteOptions', f'{META_V1_PACKAGE}.WatchEvent'}:
                kept = [gvk for gvk in schemas[name][GVK_EXTENSION] if (gvk['group'], gvk['version']) in named]
                schemas[name] = schemas[name] | {GVK_EXTENSION: kept}
        return document

    def _build(self, kinds: list[Kind]) -> Steps[Obj]:
        builtin = not kinds[0].edition
        paths = discovery_path(kinds[0].resource) if builtin else {}
        schemas: Obj = {}
        shared = referenced_schemas(paths, self._schemas.gates)
        for kind in kinds:
            if kind.edition and self._schemas.custom(kind.resource) is None:  # it was deleted in a pause
                continue
            own_paths = Paths(kind, self._schemas).all(self._subresources(kind))
            own_schemas = yield from self._schemas.components(kind)
            paths |= own_paths
            schemas |= own_schemas
            shared |= referenced_schemas([own_paths, own_schemas], self._schemas.gates)
            yield PAUSE
        return {
            'openapi': '3.0.0',
            'info': self._info(),
            'paths': paths,
            'components': {'schemas': shared | schemas} | ({'securitySchemes': openapiv2.SECURITY} if builtin else {}),
        }


def _digest(pieces: Iterable[bytes]) -> Steps[str]:
    digest = hashlib.sha512()
    for piece in pieces:
        for start in range(0, len(piece), HASHED_BYTES):
            hashed = piece[start : start + HASHED_BYTES]
            digest.update(hashed)
            yield 1 + len(hashed) // ENCODED_ROW_BYTES
    return digest.hexdigest().upper()


def _same(before: list[Kind], now: list[Kind]) -> bool:
    return len(before) == len(now) and all(a is b for a, b in zip(before, now, strict=True))
