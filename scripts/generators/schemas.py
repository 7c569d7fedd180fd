"""Derive `kapi/schemas/releases/RELEASE.json.gz` from what Kubernetes publishes; the result is committed.

    python -m scripts.generators.schemas 1.36 TREE/api/openapi-spec/swagger.json TREE/staging/src/k8s.io

The published OpenAPI gives the kinds, the required fields and the merge rules. The Go source gives what that file
lacks: pointers, omitted fields, protobuf numbers, defaults and enumerations. Both must name the same fields.
Format: see `kapi/schemas/builtin.py`.
"""

import argparse
import gzip
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import orjson

from scripts.generators.gosource import Field, Source

Json = dict[str, Any]
Row = tuple[str, int, str, str, str]

TARGET = Path(__file__).parents[2] / 'kapi/schemas/releases'
GVK = 'x-kubernetes-group-version-kind'
META = 'k8s.io/apimachinery/pkg/apis/meta/v1'
EXTENSIONS = 'k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1'
_TEXT = {'type': 'string'}
_OBJECT = {'type': 'object'}
SPECIAL: dict[str, tuple[str, Json]] = {
    f'{META}.Time': ('T', _TEXT | {'format': 'date-time'}),
    f'{META}.MicroTime': ('M', _TEXT | {'format': 'date-time'}),
    f'{META}.Duration': ('D', _TEXT),
    f'{META}.FieldsV1': ('R', _OBJECT),
    'k8s.io/apimachinery/pkg/api/resource.Quantity': ('Q', {'oneOf': [_TEXT, {'type': 'number'}]}),
    'k8s.io/apimachinery/pkg/util/intstr.IntOrString': (
        'I',
        {'format': 'int-or-string', 'oneOf': [{'type': 'integer'}, _TEXT]},
    ),
    'k8s.io/apimachinery/pkg/runtime.RawExtension': ('R', _OBJECT),
    f'{EXTENSIONS}.JSON': ('R', {}),
    f'{EXTENSIONS}.JSONSchemaPropsOrArray': ('A', {}),
    f'{EXTENSIONS}.JSONSchemaPropsOrBool': ('B', {}),
    f'{EXTENSIONS}.JSONSchemaPropsOrStringArray': ('S', {}),
}
"""Types that write their own JSON: their shape and their schema."""
SCALARS: dict[str, tuple[str, Json, Any]] = {
    'bool': ('b', {'type': 'boolean'}, False),
    'string': ('s', _TEXT, ''),
    'int32': ('v', {'type': 'integer', 'format': 'int32'}, 0),
    'int64': ('v', {'type': 'integer', 'format': 'int64'}, 0),
    'float64': ('d', {'type': 'number', 'format': 'double'}, 0),
    '[]byte': ('y', _TEXT | {'format': 'byte'}, None),
}
"""The shape, the schema and the zero value of each scalar Go type."""
STRING_LISTS = ('.AttestationValue', '.ExtraValue', '.Verbs')
"""Slices that protobuf wraps in a message."""
UNREFERRED = (f'{META}.Patch', 'k8s.io/apimachinery/pkg/version.Info')
"""Schemas that only paths refer to."""
METRICS = 'k8s.io/metrics/pkg/apis/metrics'
"""The Go package of the metrics API. Upstream serves this API from another program, so its OpenAPI is not published."""
POLICIES = ('MutatingAdmissionPolicy', 'MutatingAdmissionPolicyBinding')
"""Kinds that we serve in v1 also in the releases that have them only in an earlier version."""
ADMISSION = 'k8s.io/api/admissionregistration'
STILL_BETA = {
    'apiextensions.k8s.io/v1/CustomResourceDefinition': range(100),
    'storage.k8s.io/v1/VolumeAttributesClass': range(35, 36),
}
"""The releases that store a kind as v1beta1 for longer than they must."""
INTRODUCED = 'k8s:prerelease-lifecycle-gen:introduced'
LAST_WITH_ITEM_DEFAULTS = 36
"""The last release whose OpenAPI gives the elements of lists and maps a default."""
OVERLOOKED_ENUMS = {f'{ADMISSION}/v1.ScopeType': (33, 34), f'{ADMISSION}/v1.ReinvocationPolicyType': (34,)}
"""For each of these enum types, the minor releases whose servers do not list its values."""
_COLLECTION = re.compile(r'(\[\]|map\[[^]]+\])(.+)')


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('release')
    parser.add_argument('swagger', type=Path, help='the published OpenAPI v2')
    parser.add_argument('roots', type=Path, nargs='+', help='folders with the modules of k8s.io; the first one wins')
    options = parser.parse_args()
    published = orjson.loads(options.swagger.read_bytes())['definitions']
    data = release(published, Source(options.roots), int(options.release.partition('.')[2]))
    target = TARGET / f'{options.release}.json.gz'
    target.write_bytes(gzip.compress(orjson.dumps(data, option=orjson.OPT_SORT_KEYS), 9, mtime=0))
    print(f'{target}: {len(data["kinds"])} kinds, {len(data["structs"])} structs')


def release(published: Json, source: Source, minor: int) -> Json:
    made = Derivation(published, source, minor)
    for name, schema in published.items():
        if any(re.fullmatch(r'v\d+', gvk['version']) for gvk in schema.get(GVK, ())):
            made.add(go_name(name))
    for name in UNREFERRED:
        made.add_schema(name)
    made.add_struct(f'{META}.PartialObjectMetadata')
    data: Json = {'schemas': made.schemas, 'structs': made.structs}

    metrics = Derivation(published, source, minor)
    for kind in ('NodeMetrics', 'PodMetrics', 'NodeMetricsList', 'PodMetricsList'):
        name = f'{METRICS}/v1beta1.{kind}'
        metrics.add(name)
        metrics.schemas[definition_name(name)][GVK] = [{'group': 'metrics.k8s.io', 'version': 'v1beta1', 'kind': kind}]
    metrics.copy_into(data, 'v1beta1', 'v1beta1')
    metrics.copy_into(data, 'v1beta1', 'v1')
    if definition_name(f'{ADMISSION}/v1.{POLICIES[0]}') not in published:
        policies = Derivation(published, source, minor)
        for kind in (*POLICIES, *(f'{kind}List' for kind in POLICIES)):
            policies.add(f'{ADMISSION}/v1alpha1.{kind}')
        policies.copy_into(data, 'v1alpha1', 'v1')
    kinds = served_kinds(data['schemas'])
    late = {key: 'v1beta1' for key, releases in STILL_BETA.items() if minor in releases}
    return data | {'kinds': kinds, 'stored': late | dict(stored_versions(kinds, published, source, minor))}


def stored_versions(kinds: dict[str, str], published: Json, source: Source, minor: int) -> Iterator[tuple[str, str]]:
    """Yield the storage version of each kind that is new in this release.

    A kind that has just become stable is stored in its last beta version, which the release before can read.
    """
    for key, name in kinds.items():
        if name in published and source.type(go_name(name)).markers.get(INTRODUCED) == f'1.{minor}':
            beta = re.compile(re.escape(name).replace(r'\.v1\.', r'\.(v1beta\d)\.'))
            yield key, max(found[1] for other in published if (found := beta.fullmatch(other)))


def served_kinds(schemas: Json) -> dict[str, str]:
    """`group/version/Kind` → definition. Lists are left out: each is its item's kind with `List` added."""
    return {
        f'{gvk["group"]}/{gvk["version"]}/{gvk["kind"]}': name
        for name, schema in schemas.items()
        for gvk in schema.get(GVK, ())
        if not gvk['kind'].endswith('List') and not (name.startswith(definition_name(META)) and gvk['group'])
    }


def definition_name(name: str) -> str:
    """`k8s.io/api/core/v1.Pod` → `io.k8s.api.core.v1.Pod`."""
    return name.replace('k8s.io/', 'io.k8s.', 1).replace('/', '.')


def go_name(definition: str) -> str:
    package, _, name = definition.removeprefix('io.k8s.').rpartition('.')
    return f'k8s.io/{package.replace(".", "/")}.{name}'


class Derivation:
    """The schemas and structs of some types, and of all that they refer to."""

    def __init__(self, published: Json, source: Source, minor: int) -> None:
        self._published = published
        self._source = source
        self._minor = minor
        self.schemas: Json = {}
        self.structs: dict[str, list[Row]] = {}

    def add(self, kind: str) -> None:
        self.add_schema(kind)
        if not kind.endswith('List'):
            self.add_struct(kind)

    def copy_into(self, data: Json, version: str, served: str) -> None:
        """Add to `data` what it lacks, under another version."""
        for part, found in (('schemas', self.schemas), ('structs', self.structs)):
            data[part] = orjson.loads(orjson.dumps(found).replace(version.encode(), served.encode())) | data[part]

    def add_struct(self, name: str) -> None:
        key = definition_name(name)
        if key not in self.structs:
            self.structs[key] = rows = []
            rows += [self._row(field) for field in self._source.fields(name) if 'protobuf' in field.tags]

    def add_schema(self, name: str) -> None:
        key = definition_name(name)
        if key in self.schemas:
            return
        if name in SPECIAL:
            self.schemas[key] = SPECIAL[name][1]
            return
        fields = dict(self._json_fields(name))
        published = self._published.get(key)
        if published is None and name.startswith(METRICS):
            required = [key for key, field in fields.items() if 'omitempty' not in field.tags['json']]
            published = {'properties': {key: {} for key in fields}, 'required': required}
        if published is None or (differing := fields.keys() ^ published.get('properties', {}).keys()):
            raise SystemExit(f'{name}: the source and the OpenAPI differ in {published and sorted(differing)}')
        self.schemas[key] = schema = _OBJECT | _rules(published)
        if fields:
            schema['properties'] = {
                key: self._property(name, field, _rules(published['properties'][key])) for key, field in fields.items()
            }

    def _json_fields(self, name: str) -> Iterator[tuple[str, Field]]:
        for field in self._source.fields(name):
            key = field.tags.get('json', '-').partition(',')[0]
            if key != '-':
                yield from [(key, field)] if key else self._json_fields(field.type)

    def _underlying(self, expression: str) -> str:
        """Resolve a named Go type to a scalar, a collection, or the name of a struct."""
        if expression in SPECIAL or not expression.startswith('k8s.io/'):
            return expression
        base = self._source.type(expression).base
        return expression if base == 'struct' else self._underlying(base)

    def _row(self, field: Field) -> Row:
        key, *options = field.tags.get('json', '').split(',')
        applies = {'o': 'omitempty' in options, 'z': 'omitzero' in options, 'p': field.type.startswith('*')}
        flags = ''.join(flag for flag, holds in applies.items() if holds)
        one = whole = field.type.removeprefix('*')
        if not self._shape(one) and (collection := _COLLECTION.fullmatch(self._underlying(one))):
            flags = flags + ('r' if collection[1] == '[]' else 'm')
            one = collection[2]
        shape = self._shape(one)
        if not shape:
            raise SystemExit(f'the type {whole} of the field {key} is not handled')
        printed = re.sub(r'k8s\.io/[^.]*/', '', whole).replace('[]byte', '[]uint8')
        return key, int(field.tags['protobuf'].split(',')[1]), shape, flags, printed

    def _shape(self, expression: str) -> str:
        """The shape of a single value; empty for a list or map."""
        if expression.startswith('k8s.io/') and expression.endswith(STRING_LISTS):
            return 'L'
        base = self._underlying(expression)
        known = SPECIAL.get(base) or SCALARS.get(base)
        if known:
            return known[0]
        if not base.startswith('k8s.io/'):
            return ''
        self.add_struct(base)
        return f'@{definition_name(base)}'

    def _property(self, owner: str, field: Field, rules: Json) -> Json:
        schema = self._value(field.type, omitted='omitempty' in field.tags['json']) | rules
        default = field.markers.get('default')
        if default:
            constant = re.fullmatch(r'ref\((\w+)\)', default)
            package = owner.rpartition('.')[0]
            schema['default'] = self._source.constant(f'{package}.{constant[1]}') if constant else orjson.loads(default)
        return _wrapped(schema, described=field.is_described)

    def _value(self, expression: str, *, omitted: bool = False) -> Json:
        """The schema of a type. Its default is its zero, where Go cannot tell that from an absent value."""
        named = expression.removeprefix('*')
        base = self._underlying(named)
        zero: Any = None
        if base in SCALARS:
            schema = dict(SCALARS[base][1])
            zero = None if omitted else SCALARS[base][2]
            is_enum = named != base and 'enum' in self._source.type(named).markers
            if is_enum and self._minor not in OVERLOOKED_ENUMS.get(named, ()):
                schema['enum'] = sorted(set(self._source.type(named).values))
        elif collection := _COLLECTION.fullmatch(base):
            item = self._value(collection[2])
            item = _wrapped(item if self._minor <= LAST_WITH_ITEM_DEFAULTS else _without(item, 'default'))
            is_list = collection[1] == '[]'
            schema = {'type': 'array', 'items': item} if is_list else _OBJECT | {'additionalProperties': item}
        else:
            self.add_schema(base)
            schema = {'$ref': f'#/components/schemas/{definition_name(base)}'}
            zero = None if base in SPECIAL else {}
        return schema if zero is None or named != expression else schema | {'default': zero}


def _rules(published: Json) -> Json:
    return {key: value for key, value in published.items() if key == 'required' or key.startswith('x-kubernetes-')}


def _without(schema: Json, word: str) -> Json:
    return {key: value for key, value in schema.items() if key != word}


def _wrapped(schema: Json, *, described: bool = False) -> Json:
    """Wrap a reference in `allOf` if it has siblings.

    OpenAPI v3 allows nothing beside a reference, not even a description.
    """
    if '$ref' not in schema or (len(schema) == 1 and not described):
        return schema
    return {'allOf': [{'$ref': schema['$ref']}]} | _without(schema, '$ref')


if __name__ == '__main__':
    main()
