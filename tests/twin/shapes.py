"""The kinds and their fields, as the real server describes them in discovery and OpenAPI."""

from collections.abc import Iterator, Mapping
from functools import cached_property

from kcore.meta.objects import Obj
from tests.lab.rawclient import Client, Request
from tests.twin.compare import Path
from tests.twin.session import Resources, root_of

ANY_KEY = '*'
"""The step of a path that stands for a key of a map."""
_NAMED = {'Quantity': 'quantity', 'IntOrString': 'int-or-string', 'Time': 'time', 'MicroTime': 'time'}
_FORMATS = {'byte': 'bytes', 'date-time': 'time'}


class Shape:
    """The schema of one field."""

    def __init__(self, schema: Obj, definitions: Mapping[str, Obj], field: str = '', owner: str = '') -> None:
        reference = schema.get('$ref') or schema.get('allOf', [{}])[0].get('$ref', '')
        self.name = reference.rpartition('.')[2]
        """The name of the field's definition, without the package."""
        self.field = field
        self.owner = owner
        """The name of the definition that has the field."""
        self.schema = {**definitions[reference.rpartition('/')[2]], **schema} if reference else schema
        self._definitions = definitions

    @cached_property
    def type(self) -> str:
        """A type of JSON schema, or `map`, `quantity`, `int-or-string`, `time`, `bytes` or `any`."""
        schema = self.schema
        if schema.get('x-kubernetes-int-or-string'):
            return 'int-or-string'
        if 'properties' in schema:
            return 'object'
        if isinstance(schema.get('additionalProperties'), dict):
            return 'map'
        return _NAMED.get(self.name) or _FORMATS.get(schema.get('format', '')) or str(schema.get('type', 'any'))

    @cached_property
    def children(self) -> dict[str | int, Shape]:
        schema = self.schema
        definitions = self._definitions
        if self.type == 'array':
            return {0: Shape(schema['items'], definitions, self.field, self.owner)}
        if self.type == 'map':
            return {ANY_KEY: Shape(schema['additionalProperties'], definitions, self.field, self.owner)}
        return {key: Shape(value, definitions, key, self.name) for key, value in schema.get('properties', {}).items()}

    def walk(self, path: Path = (), above: tuple[str, ...] = ()) -> Iterator[tuple[Path, Shape, tuple[str, ...]]]:
        """Yield every nested field: its path, its shape, and the names of the definitions that enclose it.

        A recursive definition is entered twice.
        """
        if not self.name or above.count(self.name) < 2:
            above = (*above, self.name)
            for step, child in self.children.items():
                yield (*path, step), child, above
                yield from child.walk((*path, step), above)


class Catalog:
    """What one server serves."""

    def __init__(self, client: Client) -> None:
        self.gates = client.gates
        self._client = client
        self._definitions: dict[str, dict[str, Obj]] = {}
        self.resources: Resources = {}
        self.subresources: set[tuple[str, str]] = set()
        """The subresources that the server has, as pairs such as `apps/v1` and `deployments/status`."""
        groups = self._get('/apis')['groups']
        self.versions = ['v1', *(version['groupVersion'] for group in groups for version in group['versions'])]
        for version in self.versions:
            for resource in self._get(root_of(version)).get('resources', ()):
                if '/' in resource['name']:
                    self.subresources.add((version, resource['name']))
                else:
                    self.resources[version, resource['kind']] = resource

    def shape(self, api_version: str, kind: str) -> Shape:
        if api_version not in self._definitions:
            self._definitions[api_version] = self._get(f'/openapi/v3{root_of(api_version)}')['components']['schemas']
        definitions = self._definitions[api_version]
        name = next(name for name in definitions if name.endswith(f'.{api_version.rpartition("/")[2]}.{kind}'))
        return Shape({'$ref': name}, definitions)

    def custom(self, schema: Obj) -> Shape:
        """The shape of one version of a CustomResourceDefinition, with the metadata that every object has."""
        metadata = self.shape('v1', 'ConfigMap').children['metadata']
        shape = Shape({'properties': {}, **schema}, {})
        shape.children['metadata'] = metadata
        return shape

    def _get(self, path: str) -> Obj:
        answer = self._client.send(Request('GET', path))
        return dict(answer.body) if answer.ok else {}
