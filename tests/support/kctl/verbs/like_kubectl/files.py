"""The files that the rows of table.txt name, many of them as editors and other systems save them."""

import codecs
import json
from pathlib import Path

from tests.support.certificates import Authority

WIDGETS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd]}
  versions:
  - {name: v1, served: true, storage: true,
     schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: kilns.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: kilns, kind: Kiln}
  versions:
  - {name: v1beta1, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}
  - name: v1
    served: true
    storage: true
    additionalPrinterColumns:
    - {name: Note, type: string, jsonPath: .spec.note}
    - {name: Heat, type: integer, jsonPath: .spec.heat}
    schema:
      openAPIV3Schema:
        type: object
        description: "A kiln fires pots.  It has two blanks here, and a sentence
          that is too long for one line of the page.\\n\\n  - an item  "
        properties:
          spec:
            type: object
            required: [heat]
            properties:
              heat:
                type: integer
                enum: [900, 1100]
                description: See https://example.com/a/very/long/address/that/no/line/of/the/page/can/hold/at/all first.
              note: {type: string}
              fuel: {type: string, enum: ["", wood, gas, coal, oil]}
              size: {x-kubernetes-int-or-string: true}
              shelves:
                type: object
                additionalProperties:
                  {type: array, description: A shelf., items: {type: object, properties: {pot: {type: string}}}}
"""


def config_map(meta: str, rest: str = 'data:\n  k: "é<&>"\n') -> str:
    return f'apiVersion: v1\nkind: ConfigMap\nmetadata: {{{meta}}}\n{rest}'


def as_json(name: str, **more: object) -> dict[str, object]:
    return {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': name}, **more}


def widget(spec: str) -> str:
    return f'apiVersion: example.com/v1\nkind: Widget\nmetadata: {{name: w}}\nspec: {spec}\n'


def deployment(pod: str, spec: str = '', meta: str = '') -> str:
    return (
        f'apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web, {meta}}}\nspec:\n  {spec}\n'
        '  selector: {matchLabels: {app: web}}\n'
        f'  template: {{metadata: {{labels: {{app: web}}}}, spec: {{{pod}}}}}\n'
    )


def containers(variables: str, more: str = '') -> str:
    env = ', '.join(f'{{name: {name}, value: "1"}}' for name in variables)
    return f'containers: [{{name: one, image: a, env: [{env}]}}, {more}]'


A = config_map('name: a, labels: {app: a}')
B = config_map('name: b, labels: {tier: b}')
C = config_map('name: c')
BARE = 'metadata: {name: c}\n'
FILES: dict[str, str | bytes] = {
    'a.yaml': A,
    'b.yaml': B,
    'c.yaml': C,
    'c2.yaml': config_map('name: c, labels: {x: z}', 'data: {other: "1"}\n'),
    'ab.yaml': f'{A}---\n{B}',
    'ca.yaml': f'{C}---\n{A}',
    'dir/a.yaml': A,
    'dir/b.yml': B,
    'dir/c.json': json.dumps(as_json('c')),
    'dir/notes.txt': 'no manifest',
    'dir/a/d.yaml': config_map('name: d'),
    'texts/one.txt': 'one\n',
    'variables.txt': 'A=1 # one\n\nB=2\n',
    'texts/two.bin': b'\xff',
    'bom.yaml': codecs.BOM_UTF8 + A.encode(),
    'bom.json': codecs.BOM_UTF8 + json.dumps(as_json('a')).encode(),
    'utf16.yaml': f'{A}---\n{B}'.replace('\n', '\r\n').encode('utf-16'),
    'utf16be.yaml': codecs.BOM_UTF16_BE + A.encode('utf-16-be'),
    'utf16.json': (json.dumps(as_json('a')) + json.dumps(as_json('b'))).encode('utf-16'),
    'latin1.yaml': C.encode('latin-1'),
    'crlf.yaml': f'{A}---\n{config_map("name: c", "data:")}\n  k: |\n    one\n    two\n'.replace('\n', '\r\n'),
    'tabs.yaml': config_map('name: c', 'data:\n\tk: v\n'),
    'tabs.json': json.dumps(as_json('c'), indent='\t'),
    'gaps.yaml': f'---\n# nothing\n---\n\n---\n{A}--- # more\n{B}...\n---\nnull\n',
    'empty.yaml': '',
    'comment.yaml': '# nothing\n',
    'list.json': json.dumps({'apiVersion': 'v1', 'kind': 'List', 'items': [as_json('a'), as_json('c')]}),
    'typed-list.json': json.dumps(
        {'apiVersion': 'v1', 'kind': 'ConfigMapList', 'items': [{'metadata': {'name': 'a'}}]}
    ),
    'empty-list.yaml': 'apiVersion: v1\nkind: List\nitems: []\n',
    'stream.json': f'{json.dumps(as_json("a"))}\n{json.dumps(as_json("c", data={"k": "😀"}))}',
    'array.json': json.dumps([as_json('a')]),
    'twice.yaml': config_map('name: c', 'data: {k: "1", k: "2"}\n'),
    'anchors.yaml': config_map('name: c, labels: &l {a: b}', 'data: {<<: *l, c: d}\n'),
    'scalars.yaml': widget('{a: yes, b: Off, c: 0644, d: 0o17, e: 1e3, f: 12:30:45, g: 2026-01-01, on: 1_0, 7: 1.0}'),
    'floats.json': json.dumps(
        {'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': 's'}, 'spec': {'ports': [{'port': 80.0}]}}
    ),
    'joined.yaml': f'{A}---#b\n{B}---\n\ufeff{C}---\napiVersion: v1\nkind: List\nitems:\n',
    'unended.yaml': config_map('name: c', 'data:\n  k: |\n    text'),
    'tags.yaml': widget('{a: &x 1, b: &x !Ref b, c: *x, d: 1, <<: {d: 2}}'),
    'boolean.yaml': config_map('name: c', 'data: {k: yes}\n'),
    'number-label.yaml': config_map('name: a, labels: {app: 1}'),
    'number-note.yaml': config_map('name: c, annotations: {port: 80}'),
    'number-name.yaml': config_map('name: 1'),
    'nulls.yaml': config_map('name: c, labels: null, annotations: null', 'data:\n'),
    'unknown-field.yaml': config_map('name: c', 'date: {}\n'),
    'unknown-kind.yaml': f'apiVersion: v9\nkind: Foo\n{BARE}---\n{A}',
    'no-kind.yaml': f'apiVersion: v1\n{BARE}',
    'no-version.yaml': f'kind: ConfigMap\n{BARE}',
    'no-name.yaml': config_map(''),
    'generated.yaml': config_map('generateName: a'),
    'dots.yaml': config_map('name: a/..'),
    'bad-name.yaml': f'{config_map("name: Bad_Name")}---\n{C}',
    'broken.yaml': f'{A}---\na: b: c\n',
    'here.yaml': config_map('name: a, namespace: $NS'),
    'elsewhere.yaml': config_map('name: a, namespace: nowhere'),
    'namespace.yaml': 'apiVersion: v1\nkind: Namespace\nmetadata: {name: $NS-more, namespace: stray}\n',
    'widget.yaml': widget('{size: 1, parts: [a, b], gone: 1}'),
    'widget2.yaml': widget('{size: 2, parts: [b]}'),
    'web.yaml': deployment(containers('ABC', '{name: two, image: b}'), 'replicas: 2'),
    'web-less.yaml': deployment(containers('AC')),
    'web-order.yaml': deployment(containers('BAC', '{name: two, image: b}'), 'replicas: 2'),
    'web-recreate.yaml': deployment(containers('A'), 'strategy: {type: Recreate}'),
    'web-held.yaml': deployment(containers('A'), meta='finalizers: [a.io/a, a.io/b]'),
    'web-held2.yaml': deployment(containers('A'), meta='finalizers: [a.io/c, a.io/b]'),
    'web-dir.yaml': deployment(containers('A') + ', volumes: [{name: v, emptyDir: {}}]'),
    'web-map.yaml': deployment(containers('A') + ', volumes: [{name: v, configMap: {name: a}}]'),
    'null-note.yaml': config_map('name: c, annotations: {note: null}, labels: {tag: null}'),
    'stale.yaml': config_map('name: a, resourceVersion: "1"'),
    'recorded.yaml': config_map('name: a, annotations: {kubectl.kubernetes.io/last-applied-configuration: "{}"}'),
    # It resets the managed fields. A raw answer would show them in the order of the seconds at which they were written.
    'a.json': json.dumps(as_json('a', metadata={'name': 'a', 'managedFields': [{}]}, data={'k': 'raw'})),
    'big.yaml': widget('{size: 1}').replace('name: w', 'name: big'),
    'site/index.html': '<p>home</p>',
    'site/a b/é.txt': 'deep',
    'patch.yaml': codecs.BOM_UTF8 + b'data:\r\n  k: "3"\r\n',
    'vars.env': codecs.BOM_UTF8 + b'# none\r\nX=1=2\r\n  Y="a\x0cb" \r\n\r\nSET\r\n',
    'latin1.env': b'K=\xe9\n',
    'path.txt': '{.metadata.name}\n',
    'columns.txt': 'NAME   K\n.metadata.name   .data.k\n',
}


def write(folder: Path) -> Path:
    (folder / 'hollow').mkdir()
    Authority(folder).issue('tls', 'web')
    for name, content in FILES.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
    return folder
