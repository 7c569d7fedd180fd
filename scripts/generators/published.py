"""Record the discovery and OpenAPI documents that a release publishes, in `tests/golden/published`.

    python -m scripts.generators.published 1.36 TREE/api

Upstream publishes them with all alpha and beta versions turned on. Those versions are left out, and so are all prose
and CBOR, which is off by default. A part that the folder lacks is not recorded.
"""

import argparse
import lzma
import re
from pathlib import Path
from typing import Any

import orjson

from scripts.generators.schemas import GVK

Json = dict[str, Any]
TARGET = Path(__file__).parents[2] / 'tests/golden/published'
_CBOR = frozenset({'application/cbor', 'application/cbor-seq', 'application/apply-patch+cbor'})
_PATCH = 'io.k8s.apimachinery.pkg.apis.meta.v1.Patch'
_UNSTABLE = re.compile(r'v\d(alpha|beta)\d')


def comparable(value: Any, *, fields: bool = False) -> Any:
    """A part of a document without descriptions and CBOR. Among `fields`, `description` is a field's name."""
    if isinstance(value, list):
        return [comparable(item) for item in value if not (isinstance(item, str) and item in _CBOR)]
    if not isinstance(value, dict):
        return value
    return {
        key: comparable(item, fields=key == 'properties' and not fields)
        for key, item in value.items()
        if fields or (key != 'description' and key not in _CBOR)
    }


def discovery(folder: Path) -> Json:
    """The documents by their paths. The aggregated one is `aggregated`."""
    if not folder.exists():
        return {}
    found = {
        '/' + path.stem.replace('__', '/'): orjson.loads(path.read_bytes())
        for path in folder.glob('api*.json')
        if not _UNSTABLE.search(path.name)
    }
    found['aggregated'] = orjson.loads((folder / 'aggregated_v2.json').read_bytes())
    for groups in (found['/apis']['groups'], found['aggregated']['items']):
        for group in groups:
            group['versions'] = [v for v in group['versions'] if not _UNSTABLE.search(v['version'])]
        groups[:] = [group for group in groups if group['versions']]
    return {path: document for path, document in found.items() if document.get('kind') != 'APIGroup'}


def v3(folder: Path) -> Json:
    """The paths and schemas of all groups and versions."""
    found: Json = {'v3 paths': {}, 'v3 schemas': {}}
    for path in sorted(folder.glob('api*__v[0-9]_openapi.json')):
        document = orjson.loads(path.read_bytes())
        found['v3 paths'] |= document['paths']
        found['v3 schemas'] |= document['components']['schemas']
    return found


def v2(file: Path) -> Json:
    """The paths of stable versions, with their shared parameters written out, and their definitions."""
    document = orjson.loads(file.read_bytes())
    paths = {key: item for key, item in document.get('paths', {}).items() if re.match(r'/(api|apis/[^/]+)/v\d/', key)}
    for holder in (part for item in paths.values() for part in (item, *item.values()) if 'parameters' in part):
        shared = [(p, p.get('$ref', '').removeprefix('#/parameters/')) for p in holder['parameters']]
        holder['parameters'] = [document['parameters'][name] if name else p for p, name in shared]
    return {'v2 paths': paths, 'v2 schemas': _of_stable_kinds(document['definitions'])}


def _of_stable_kinds(definitions: Json) -> Json:
    """The definitions of the stable kinds and of patches, and all that they refer to."""
    todo = [name for name, schema in definitions.items() if GVK in schema and not _UNSTABLE.search(name)] + [_PATCH]
    found: Json = {}
    while todo:
        name = todo.pop()
        if name not in found:
            found[name] = definitions[name]
            todo += re.findall('"#/definitions/([^"]+)"', orjson.dumps(found[name]).decode())
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('release')
    parser.add_argument('api', type=Path, help='the folder with `discovery` and `openapi-spec`')
    options = parser.parse_args()
    spec = options.api / 'openapi-spec'
    found = v2(spec / 'swagger.json') | v3(spec / 'v3') | {'discovery': discovery(options.api / 'discovery')}
    data = orjson.dumps({part: comparable(held) for part, held in found.items() if held}, option=orjson.OPT_SORT_KEYS)
    (TARGET / f'{options.release}.json.xz').write_bytes(lzma.compress(data))


if __name__ == '__main__':
    main()
