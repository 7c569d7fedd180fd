"""Derive `kapi/schemas/releases/RELEASE.json.gz` from a real Kubernetes of that release.

Run `python -m scripts.generators.schemas /path/to/kube-apiserver KUBECONFIG`, where the kubeconfig names a running
instance of that program; the result is committed. The server's OpenAPI gives the structure and the merge rules. The
program's Go types give what OpenAPI lacks: pointers, omitted fields and protobuf numbers. Format: see
`kapi/schemas/builtin.py`.
"""

from __future__ import annotations

import argparse
import gzip
import subprocess
from pathlib import Path
from typing import Any

import orjson

from scripts.generators.gotypes import Program

Json = dict[str, Any]
Row = tuple[str, int, str, str, str]

TARGET = Path(__file__).parents[2] / 'kapi/schemas/releases'
META = 'io.k8s.apimachinery.pkg.apis.meta.v1'
EXTENSIONS = 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1'
SPECIAL = {
    f'{META}.Time': 'T', f'{META}.MicroTime': 'M', f'{META}.Duration': 'D', f'{META}.FieldsV1': 'R',
    'io.k8s.apimachinery.pkg.api.resource.Quantity': 'Q', 'io.k8s.apimachinery.pkg.util.intstr.IntOrString': 'I',
    'io.k8s.apimachinery.pkg.runtime.RawExtension': 'R', f'{EXTENSIONS}.JSON': 'R',
    f'{EXTENSIONS}.JSONSchemaPropsOrArray': 'A', f'{EXTENSIONS}.JSONSchemaPropsOrBool': 'B',
    f'{EXTENSIONS}.JSONSchemaPropsOrStringArray': 'S',
}  # fmt: skip
"""Types that write their own JSON."""
STRING_LISTS = ('.ExtraValue', '.Verbs')
"""Slices that protobuf wraps in a message."""
SCALARS = {'bool': 'b', 'string': 's', 'int32': 'v', 'int64': 'v', 'float64': 'd'}
UNPUBLISHED = (f'{META}.PartialObjectMetadata',)
"""Messages that the OpenAPI does not name."""

METRICS = 'io.k8s.metrics.pkg.apis.metrics.v1beta1'
_METADATA: Row = ('metadata', 1, f'@{META}.ObjectMeta', 'o', 'v1.ObjectMeta')
_SAMPLE: list[Row] = [_METADATA, ('timestamp', 2, 'T', '', 'v1.Time'), ('window', 3, 'D', '', 'v1.Duration')]
METRICS_STRUCTS: dict[str, list[Row]] = {
    f'{METRICS}.ContainerMetrics': [('name', 1, 's', '', 'string'), ('usage', 2, 'Q', 'm', 'v1.ResourceList')],
    f'{METRICS}.NodeMetrics': [*_SAMPLE, ('usage', 4, 'Q', 'm', 'v1.ResourceList')],
    f'{METRICS}.PodMetrics': [
        *_SAMPLE, ('containers', 4, f'@{METRICS}.ContainerMetrics', 'r', '[]v1beta1.ContainerMetrics'),
    ],
}  # fmt: skip
"""The structs of the metrics API, which upstream serves from another program."""
ADMISSION = 'io.k8s.api.admissionregistration.v1'
PROMOTED = ('MutatingAdmissionPolicy', 'MutatingAdmissionPolicyBinding')
"""Kinds that we serve in v1 while the release has them in v1alpha1."""
BY_NAME = {
    'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': ['name'],
    'x-kubernetes-patch-merge-key': 'name', 'x-kubernetes-patch-strategy': 'merge',
}  # fmt: skip
MORE_KINDS = {
    **{f'metrics.k8s.io/v1beta1/{kind}': f'{METRICS}.{kind}' for kind in ('NodeMetrics', 'PodMetrics')},
    **{f'admissionregistration.k8s.io/v1/{kind}': f'{ADMISSION}.{kind}' for kind in PROMOTED},
}
ALIASES = {'authentication.k8s.io/v1beta1/SelfSubjectReview': 'io.k8s.api.authentication.v1.SelfSubjectReview'}
GVK = 'x-kubernetes-group-version-kind'


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('apiserver', type=Path, help='the program; kubectl is expected beside it')
    parser.add_argument('kubeconfig')
    options = parser.parse_args()

    def get(path: str) -> Any:
        command = [options.apiserver.with_name('kubectl'), '--kubeconfig', options.kubeconfig, 'get', '--raw', path]
        return orjson.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)

    schemas: Json = {}
    for path in sorted(get('/openapi/v3')['paths']):
        found = get(f'/openapi/v3/{path}').get('components', {}).get('schemas', {})
        schemas |= {name: bare(schema) for name, schema in found.items() if name.startswith('io.k8s.')}
    version = get('/version')
    data = release(schemas, Program(options.apiserver))
    target = TARGET / f'{version["major"]}.{version["minor"]}.json.gz'
    target.write_bytes(gzip.compress(orjson.dumps(data, option=orjson.OPT_SORT_KEYS), 9, mtime=0))
    print(f'{target}: {len(data["kinds"])} kinds, {len(data["structs"])} structs')


def bare(schema: Json) -> Json:
    """The schema without descriptions, which are upstream's words."""
    kept = {key: value for key, value in schema.items() if key != 'description'}
    if 'properties' in kept:
        kept['properties'] = {key: bare(value) for key, value in kept['properties'].items()}
    return kept


def release(schemas: Json, program: Program) -> Json:
    kinds = served_kinds(schemas)
    types = {definition_name(name): at for name, at in program.structs().items()}
    structs = collect(program, [types[name] for name in (*kinds.values(), *UNPUBLISHED)])
    young = collect(program, [types[f'{ADMISSION}alpha1.{kind}'] for kind in PROMOTED])
    more = orjson.loads(orjson.dumps(young).replace(b'v1alpha1', b'v1')) | METRICS_STRUCTS
    for name in more.keys() - structs.keys():
        structs[name], schemas[name] = more[name], schema_of(more[name])
    for key, name in MORE_KINDS.items():
        add_kind(schemas, name, dict(zip(('group', 'version', 'kind'), key.split('/'), strict=True)))
    return {'kinds': kinds | MORE_KINDS | ALIASES, 'schemas': schemas, 'structs': structs}


def served_kinds(schemas: Json) -> dict[str, str]:
    """`group/version/Kind` → definition. Lists are left out: each is its item's kind with `List` added."""
    return {
        f'{gvk["group"]}/{gvk["version"]}/{gvk["kind"]}': name
        for name, schema in schemas.items()
        for gvk in schema.get(GVK, ())
        if not gvk['kind'].endswith('List') and not (name.startswith(META) and gvk['group'])
    }


def definition_name(go_name: str) -> str:
    """`k8s.io/api/core/v1.Pod` → `io.k8s.api.core.v1.Pod`."""
    return go_name.replace('k8s.io/', 'io.k8s.', 1).replace('/', '.')


def collect(program: Program, todo: list[int]) -> dict[str, list[Row]]:
    """The fields of these structs, and of all that they refer to."""
    found: dict[str, list[Row]] = {}
    while todo:
        at = todo.pop()
        name = definition_name(program.full_name(at))
        if name not in found:
            found[name] = [
                row(program, field.type, field.tags, todo) for field in program.fields(at) if 'protobuf' in field.tags
            ]
    return found


def row(program: Program, at: int, tags: dict[str, str], todo: list[int]) -> Row:
    name, *options = tags.get('json', '').split(',')
    flags = 'o' * ('omitempty' in options) + 'z' * ('omitzero' in options)
    if program.kind(at) == 'pointer':
        flags, at = flags + 'p', program.element(at)
    text, kind = program.text(at), program.kind(at)
    if kind in {'slice', 'map'} and not shape(program, at, todo):
        flags, at = flags + ('r' if kind == 'slice' else 'm'), program.element(at)
    found = shape(program, at, todo)
    if not found:
        raise ValueError(f'the type {text} of the field {name} is not handled')
    return name, int(tags['protobuf'].split(',')[1]), found, flags, text


def shape(program: Program, at: int, todo: list[int]) -> str:
    """The shape of a single value; empty for a list or map. A struct is added to `todo`."""
    kind, name = program.kind(at), definition_name(program.full_name(at))
    if name in SPECIAL:
        return SPECIAL[name]
    if kind == 'struct':
        todo.append(at)
        return f'@{name}'
    if kind == 'slice':
        return 'L' if name.endswith(STRING_LISTS) else 'y' if program.kind(program.element(at)) == 'uint8' else ''
    return SCALARS.get(kind, '')


def reference(name: str) -> Json:
    return {'$ref': f'#/components/schemas/{name}'}


def schema_of(rows: list[Row]) -> Json:
    """The OpenAPI of a struct that the server does not publish."""
    named = {letter: name for name, letter in SPECIAL.items()}
    properties: Json = {}
    for name, _, letter, flags, _ in rows:
        one = {'type': 'string'} if letter in {'s', 'D'} else reference(named.get(letter, letter[1:]))
        if 'r' in flags:
            merge = BY_NAME if name in {'matchConditions', 'variables'} else {'x-kubernetes-list-type': 'atomic'}
            one = {'type': 'array', 'items': one, **merge}
        properties[name] = {'type': 'object', 'additionalProperties': one} if 'm' in flags else one
    required = [name for name, _, _, flags, _ in rows if 'o' not in flags]
    return {'type': 'object', 'properties': properties, **({'required': required} if required else {})}


def add_kind(schemas: Json, name: str, gvk: dict[str, str]) -> None:
    """Make a struct a kind, and give it a list."""
    type_meta = dict.fromkeys(('apiVersion', 'kind'), {'type': 'string'})  # noqa: RUF024 — only written out
    schemas[name]['properties'] |= type_meta
    schemas[name][GVK] = [gvk]
    items = {'type': 'array', 'items': reference(name)}
    schemas[f'{name}List'] = {
        'type': 'object',
        'required': ['items'],
        'properties': {**type_meta, 'items': items, 'metadata': reference(f'{META}.ListMeta')},
        GVK: [gvk | {'kind': f'{gvk["kind"]}List'}],
    }


if __name__ == '__main__':
    main()
