"""Which resources the API serves, from its discovery documents."""

from __future__ import annotations

from dataclasses import dataclass

import orjson

from kclient.api import Client
from kclient.errors import ApiError, Unavailable, failure, from_status
from kcore.meta.discovery import AGGREGATED, Version, resources, versions
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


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
    for version in (Version('', 'v1', True), *versions(await _get(client, '/apis', AGGREGATED))):
        if version.stale:
            failed[version.api_version] = f'stale GroupVersion discovery: {version.api_version}'
        else:
            try:
                known = resources(version, await _get(client, version.path)) if version.known is None else version.known
                for one in known:
                    served.setdefault(one.resource.qualified, Served(one.resource, frozenset(one.verbs)))
            except ApiError as e:  # an aggregated server that is down must not hide the others
                failed[version.api_version] = str(e)
    return Discovery(tuple(served.values()), failed)


async def _get(client: Client, path: str, accept: str = 'application/json') -> Obj:
    response = await client.request('GET', path, headers={'Accept': accept})
    raw = await response.read()
    try:
        body = orjson.loads(raw)
    except orjson.JSONDecodeError as e:
        raise Unavailable(failure(503, 'ServiceUnavailable', f'GET {path}: answer is not JSON: {e}')) from e
    if response.status >= 400:
        is_status = isinstance(body, dict) and body.get('kind') == 'Status'
        raise from_status(body if is_status else failure(response.status, '', f'GET {path} failed'))
    return dict(body)
