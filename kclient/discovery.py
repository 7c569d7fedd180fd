"""Which resources the API serves, from its discovery documents."""

from dataclasses import dataclass
from typing import Any

import orjson

from kclient.api import Client
from kclient.errors import ApiError, Unavailable, failure, from_status
from kcore.caches import sized_cache
from kcore.meta.discovery import AGGREGATED, GroupVersion, ServedResource, parse_resources, parse_versions
from kcore.meta.gvk import Resource

DOCUMENTS_MAX = 4
"""How many parsed documents of each sort are kept. Controllers and test clusters get the same ones again and again."""


@dataclass(frozen=True, slots=True)
class Served:
    """One resource, in the most preferred version of its group that has it."""

    resource: Resource
    verbs: frozenset[str]


@dataclass(frozen=True, slots=True)
class Discovery:
    """The resources that the server serves. `failed` maps group/version to the error of those that did not answer."""

    served: tuple[Served, ...]
    failed: dict[str, str]

    def find(self, api_version: str, kind: str) -> Resource | None:
        """The resource of a kind as an owner reference names it; any version of the group will do."""
        group = api_version.rpartition('/')[0]
        return next((s.resource for s in self.served if s.resource.kind == kind and s.resource.group == group), None)

    def serves(self, r: Resource) -> bool:
        return any(s.resource == r for s in self.served)

    def with_verbs(self, *verbs: str) -> list[Resource]:
        """Resources that have all of `verbs`."""
        return [s.resource for s in self.served if s.verbs.issuperset(verbs)]


async def discover(client: Client) -> Discovery:
    """Discover the resources of all API groups. Raises ApiError only if the list of groups cannot be read."""
    served: dict[str, Served] = {}
    failed: dict[str, str] = {}
    for version in (GroupVersion('', 'v1', True), *versions_in('/apis', await _get(client, '/apis', AGGREGATED))):
        if version.stale:
            failed[version.api_version] = f'stale GroupVersion discovery: {version.api_version}'
        else:
            try:
                known = version.known
                if known is None:
                    known = _resources_in(version, await _get(client, version.path))
                for one in known:
                    served.setdefault(one.resource.qualified, Served(one.resource, frozenset(one.verbs)))
            except ApiError as e:  # an aggregated server that is down must not hide the others
                failed[version.api_version] = str(e)
    return Discovery(tuple(served.values()), failed)


@sized_cache(DOCUMENTS_MAX)
def versions_in(path: str, raw: bytes) -> tuple[GroupVersion, ...]:
    """The versions in the answer at `/api` or `/apis`. Raises Unavailable if that is no JSON."""
    return tuple(parse_versions(dict(_decoded(path, raw))))


@sized_cache(DOCUMENTS_MAX)
def _resources_in(version: GroupVersion, raw: bytes) -> tuple[ServedResource, ...]:
    return tuple(parse_resources(version, dict(_decoded(version.path, raw))))


async def _get(client: Client, path: str, accept: str = 'application/json') -> bytes:
    response = await client.request('GET', path, headers={'Accept': accept})
    raw = await response.read()
    if response.status >= 400:
        body = _decoded(path, raw)
        is_status = isinstance(body, dict) and body.get('kind') == 'Status'
        raise from_status(body if is_status else failure(response.status, '', f'GET {path} failed'))
    return raw


def _decoded(path: str, raw: bytes) -> Any:
    try:
        return orjson.loads(raw)
    except orjson.JSONDecodeError as e:
        raise Unavailable(failure(503, 'ServiceUnavailable', f'GET {path}: answer is not JSON: {e}')) from e
