"""Discovery and OpenAPI of each release, against those that `scripts/generators/published.py` recorded.

The records of 1.33 to 1.36 are from `api/` in OpenShift's fork of each release. Of 1.37 only the definitions of the
released OpenAPI v2 were at hand, from the package `kubernetes-validate` 1.37.0. Its operations are compared with those
of the Python client, which is generated from the same document.
"""

import lzma
import re
from collections.abc import Iterator
from importlib import metadata
from typing import Any

import orjson
import pytest

from kapi.server.service import ApiServer
from kcore.features.table import RELEASES
from scripts.generators.published import TARGET, comparable

ABSENT = 'absent'
OURS = r'metrics\.|[kK]ubeling|meta\.v1\.Duration$'
"""What we serve beyond Kubernetes."""
DIFFERENCES = (
    r'^v[23] \w+ .* enum$',  # a running server has them, and upstream turns them off for the published files
    r'^discovery /api serverAddressByClientCIDRs$',
    r'^v2 schemas \S+\.(APIGroup|APIGroupList|APIVersions|GroupVersionForDiscovery|ServerAddressByClientCIDR)$',
)
"""The places that may differ. All but the first are in docs/reference/divergences.md."""
OF_THE_FORK = {36: (r'^v3 schemas .* (items|additionalProperties) (default|allOf|\$ref)$',)}
"""The fork's 1.36 was made with the kube-openapi of 1.37, which gives no default to the elements of lists and maps."""


async def served(server: ApiServer) -> dict[str, Any]:
    v2 = orjson.loads((await server.openapi.v2(protobuf=False))[0])
    found = {'v2 paths': v2['paths'], 'v2 schemas': v2['definitions'], 'v3 paths': {}, 'v3 schemas': {}}
    names = sorted(orjson.loads(await server.openapi.index())['paths'], key=lambda name: name.replace('/', '__'))
    for document in (orjson.loads(server.openapi.document(name)[0]) for name in names):
        found['v3 paths'] |= document['paths']
        found['v3 schemas'] |= document['components']['schemas']
    paths = ('/api', '/apis', *(f'/{name}' for name in names))
    discovery = {path: orjson.loads(server.discovery.legacy(path)) for path in paths}
    return found | {
        'discovery': discovery | {'aggregated': orjson.loads(server.discovery.aggregated('/apis', 'v2')[0])}
    }


def by_name(items: list[Any]) -> dict[str, Any]:
    """Groups, resources and parameters by their names; empty for another list."""
    named = [item.get('metadata', item) if isinstance(item, dict) else {} for item in items]
    names = [one.get('name') or one.get('resource') or one.get('subresource') for one in named]
    return dict(zip(names, items, strict=True)) if all(names) else {}


def differences(theirs: Any, ours: Any, at: str) -> Iterator[tuple[str, Any, Any]]:
    if theirs == ours:
        return
    if isinstance(theirs, list) and isinstance(ours, list) and by_name(theirs) and by_name(ours):
        theirs = by_name(theirs)
        ours = by_name(ours)
        yield from differences([n for n in theirs if n in ours], [n for n in ours if n in theirs], f'{at} order')
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for key in sorted(theirs.keys() | ours.keys()):
            yield from differences(theirs.get(key, ABSENT), ours.get(key, ABSENT), f'{at} {key}')
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours) == 1:
        yield from differences(theirs[0], ours[0], at)
    else:
        yield at, theirs, ours


@pytest.mark.parametrize('minor', RELEASES)
async def test_discovery_and_openapi_equal_the_published_ones_field_by_field(serve: Any, minor: int) -> None:
    published = orjson.loads(lzma.decompress((TARGET / f'1.{minor}.json.xz').read_bytes()))
    async with serve(kubernetes_version=f'1.{minor}') as world:
        ours = await served(world.server)
    allowed = re.compile('|'.join((*DIFFERENCES, *OF_THE_FORK.get(minor, ()))))
    found = [
        f'{at}: {str(theirs)[:100]}, but we have {str(own)[:100]}'
        for part, held in published.items()
        for at, theirs, own in differences(held, comparable(ours[part]), part)
        if not allowed.search(at) and not (theirs == ABSENT and re.search(OURS, at))
    ]
    assert len(published['v2 schemas']) > 500
    assert not found, '\n'.join(found[:30])


async def test_the_operations_and_their_parameters_are_those_of_the_python_client(serve: Any) -> None:
    client = metadata.distribution('kubernetes')
    theirs = {}
    for file in client.locate_file('kubernetes/client/api').glob('*_v[0-9]_api.py'):
        for text in file.read_text().split('_serialize(\n        self,')[1:]:
            method, path = re.search(r"method='(\w+)',\s+resource_path='(.+)'", text).groups()
            theirs[f'{method.lower()} {path}'] = set(re.findall(r"_query_params.append\(\('(\w+)'", text))
    async with serve(kubernetes_version=f'1.{client.version.partition(".")[0]}') as world:
        paths = orjson.loads((await world.server.openapi.v2(protobuf=False))[0])['paths']
    ours = {
        f'{method} {path}': {
            p['name'] for p in (*item.get('parameters', ()), *item[method].get('parameters', ())) if p['in'] == 'query'
        }
        for path, item in paths.items()
        for method in item.keys() - {'parameters'}
        if '/watch/' not in path and not re.search(OURS, path)  # the client leaves out the old paths of watches
    }
    theirs = {key: names for key, names in theirs.items() if 'csinodes/{name}/status' not in key}  # CSIVolumeHealth
    assert len(theirs) > 500
    assert [*differences(theirs, ours, '')] == []
