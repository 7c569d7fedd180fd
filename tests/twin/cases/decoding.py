"""Bodies that are spelled in unusual ways: JSON, YAML and protobuf on their way into Go's types."""

import json
from typing import Any

from kcore.meta.objects import Obj
from kcore.protobuf import message
from tests.twin.session import PATCHES, Session

_JSON = 'application/json'
_YAML = 'application/yaml'
_PROTOBUF = 'application/vnd.kubernetes.protobuf'
_TYPE = '"apiVersion":"v1","kind":"ConfigMap"'
_HEAD = f'{_TYPE},"metadata":{{"name":"a"}}'
_YAML_HEAD = 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n'
_BODIES = (
    '', ' ', 'null', '[]', '"a"', '1', 'true', '{', '{}', '{"a"}', '{"a":1,}', '{"a":tru}', "{'a':1}", '{"a":01}',
    '{"a":"\n"}', '{"a":"\\x"}', '{"a":[1 2]}', 'a: b', f'{{{_HEAD}}} x', f'{{{_HEAD}}}{{}}', f'\ufeff{{{_HEAD}}}',
    '{"metadata":{"name":"a"}}', '{"kind":"Secret","metadata":{"name":"a"}}', '{"kind":"Nope","metadata":{"name":"a"}}',
    '{"apiVersion":"v2","metadata":{"name":"a"}}', '{"apiVersion":"apps/v1","kind":"Deployment"}',
    '{"apiVersion":"a/b/c"}', '{"apiVersion":1}', '{"kind":[]}', '{"kind":null,"metadata":{"name":"a"}}',
    '{"Kind":"ConfigMap","metadata":{"name":"a"}}', f'{{{_TYPE},"metadata":null}}', f'{{{_TYPE},"metadata":[]}}',
    *(f'{{{_HEAD},{rest}}}' for rest in (
        '"Data":{"a":"b"}', '"x":1,"y":{"z":1}', '"x":1,"x":2', '"x":1,"x":2,"x":3', '"x":1,"data":1',
        '"data":{"a":"1","a":"2"}', '"data":{"a":"1"},"data":{"b":"2"}', '"data":{"a":"1"},"data":null',
        '"data":1,"data":{}', '"data":{},"data":1', '"metadata":{"labels":{"a":"b"}}', '"metadata":null',
        '"immutable":true,"immutable":false', '"data":{"a":null}', '"data":{"a":"\\ud800"}', '"data":{"a":"\\u0000"}',
        '"x":1e999', '"x":123456789012345678901234567890', '"binaryData":{"a":[104,105]}', '"binaryData":{"a":[256]}',
        '"binaryData":{"a":["a"]}', '"binaryData":{"a":{}}', '"binaryData":{"a":null}',
    )),
)  # fmt: skip
_YAML_BODIES = (
    '', '# nothing', 'a', '- a', 'a: [', 'a: b: c', 'a:\n\tb: c', 'a: *b', f'{{{_HEAD}}}', 'metadata: {name: a}',
    *(_YAML_HEAD + rest for rest in (
        'data: {a: 1}', 'data: {a: yes}', 'data: {a: 1.0}', 'data: {a: ~}', 'data: {a: 2020-01-01}', 'x: 1',
        'data: {1: a, true: b, 1.5: c}', 'data: {~: a}', 'data: {[a]: b}', 'data: {a: b, a: c}', 'x: 1\nx: 2',
        'data: {a: b}\ndata: {c: d}', 'data: {a: !!binary aGk=}', 'data: {a: !!str 1}', 'data: {a: !x b}', 'x: .inf',
        'binaryData:\n  a: |\n    aGVs\n    bG8=\n', 'immutable: on', 'z: 1\nb: 2', 'immutable: 1\ndata: 1',
        'x: &x {a: b}\ndata: {<<: *x, c: d}', '---\na: b', '---\n[',
    )),
)  # fmt: skip
_QUANTITIES = (
    '0', '-0', '00', '+1', '1.', '.5', '1.0', '1.500', '1000m', '1.5Gi', '1024Mi', '0.5Ki', '1000Ki', '1025.5Ki', '0Gi',
    '1e3', '1E3', '1e+3', '1e-3', '12e1', '1e2', '0.1n', '1e-12', '8Ei', '100E', '1e30', '9223372036854775808', ' 1 ',
    '+1Ki', '01Ki', '1K', '1ki', '1i', '1 Gi', '', 'a', 'Gi', 'm', '.', '+', '1e', '1ee', '1.1.1', '1e1.5', '1m3',
    '--1', 1, 0.5, 1.0, 1e21, 1e-7, 2**63, True, [], {}, None,
)  # fmt: skip
_TIMES = (
    '2026-01-02T03:04:05Z', '2026-01-02T03:04:05.123456Z', '2026-01-02T03:04:05.123Z', '2026-01-02T03:04:05,123456Z',
    '2026-01-02T03:04:05.123456789Z', '2026-01-02T03:04:05.000000+05:30', '2026-01-02t03:04:05.000000z',
    '2026-01-02T3:04:05.000000Z', '2026-02-30T00:00:00.000000Z', '2026-13-01T00:00:00.000000Z', '2026-01-02',
    '2026-01-02T24:00:00.000000Z', '2026-01-02T03:04:60.000000Z', '2026-01-02T03:04:05.000000', '', 'é',
    '2026-01-02T03:04:05.000000Zx', '2026-01-02T03:04:05.000000+25:00', '0001-01-01T00:00:00.000000Z',
    '1970-01-01T00:00:00.000000Z', 1, True, {},
)  # fmt: skip
_BASE64 = ('YQ==', 'YQ', 'YQ=', 'YR==', 'Y', '=', 'YQ==YQ==', 'YQ=a', 'YW\nJj\r\n', 'YQ=\n=', 'YQ ==', 'YWJj-_8=', 'é')
_NUMBERS = ('1.0', '1e2', '-0', '1.5', '"1"', '2147483648', '9223372036854775808', '1e400', 'true', '{}', 'null')


def _post(api: Session, obj: Obj, body: str | bytes, media: str = _JSON, **query: Any) -> None:
    api.note = f'{body!r} {query}'
    data = body.encode() if isinstance(body, str) else body
    api.send('POST', api.collection(obj), data, headers={'Content-Type': media}, dryRun='All', **query)


def _object(kind: str, api_version: str = 'v1', **fields: Any) -> Obj:
    return {'apiVersion': api_version, 'kind': kind, 'metadata': {'name': 'a'}, **fields}


def json_and_yaml_bodies(api: Session) -> None:
    for media, bodies in ((_JSON, _BODIES), (_YAML, _YAML_BODIES)):
        for body in bodies:
            for validation in ('Warn', 'Strict'):
                _post(api, _object('ConfigMap'), body, media, fieldValidation=validation)
    _post(api, _object('ConfigMap'), f'{{{_HEAD},"data":{{"a":"'.encode() + b'\xff\xc3"}}')


def scalars_with_a_syntax(api: Session) -> None:
    capacity = _object('CSIStorageCapacity', 'storage.k8s.io/v1', storageClassName='a')
    objects = [capacity | {'capacity': value} for value in _QUANTITIES]
    objects += [_object('Lease', 'coordination.k8s.io/v1', spec={'renewTime': value}) for value in _TIMES]
    objects += [_object('Node', spec={'taints': [{'key': 'a', 'effect': 'NoExecute', 'timeAdded': t}]}) for t in _TIMES]
    objects += [_object('Secret', data={'a': value}) for value in _BASE64]
    for obj in objects:
        _post(api, obj, json.dumps(obj))


def numbers(api: Session) -> None:
    lease = _object('Lease', 'coordination.k8s.io/v1', spec={'leaseTransitions': '?'})
    budget = _object('PodDisruptionBudget', 'policy/v1', spec={'minAvailable': '?'})
    for obj in (lease, budget):
        api.given(obj | {'metadata': {'name': 'b'}, 'spec': {}})
        for number in _NUMBERS:
            body = json.dumps(obj).replace('"?"', number)
            _post(api, obj, body)
            _post(api, obj, body, _YAML)
            patch = json.dumps({'spec': obj['spec']}).replace('"?"', number).encode()
            for how in ('merge', 'strategic'):
                api.note = f'{how} {patch!r}'
                path = f'{api.collection(obj)}/b'
                headers = {'Content-Type': PATCHES[how]}
                api.send('PATCH', path, patch, headers=headers, dryRun='All')


def errors_below_inlined_and_repeated_fields(api: Session) -> None:
    container = '"name":"c","image":"a"'
    for spec in (
        f'"containers":[{{{container},"livenessProbe":{{"exec":1}}}}]',
        f'"containers":[{{{container},"livenessProbe":{{"tcpSocket":{{"port":[]}}}}}}]',
        f'"containers":[{{{container},"envFrom":[{{"secretRef":{{"name":1}}}}]}}]',
        f'"containers":[{{{container},"imagePullPolicy":1}}]',
        f'"containers":[{{{container},"args":1,"resources":{{"limits":{{"cpu":"x"}}}}}}]',
        f'"containers":[{{{container}}}],"containers":[{{"name":"d"}}]',
        f'"containers":[{{{container}}},null]',
        '"volumes":[{"name":"v","hostPath":{"path":1}}]',
        '"volumes":[{"name":"v","emptyDir":1}]',
    ):
        body = f'{{"metadata":{{"name":"a"}},"template":{{"spec":{{{spec}}}}}}}'
        _post(api, _object('PodTemplate'), body)


def protobuf_bodies(api: Session) -> None:
    def envelope(raw: bytes, kind: bytes = b'ConfigMap', version: bytes = b'v1') -> bytes:
        return b'k8s\0' + message((1, message((1, version), (2, kind))), (2, raw))

    named = message((1, message((1, b'a'))))
    for body in (
        b'',
        b'k8s\0',
        b'{}',
        b'k8s\0\xff',
        envelope(named),
        envelope(named, b'', b''),
        envelope(named, b'Secret'),
        envelope(named, b'Nope'),
        envelope(named[:-1]),
        envelope(named + message((99, b'x'))),
        envelope(b'\x08\x01'),
        envelope(named + message((1, message((11, message((1, b'k'), (2, b'v'))))))),
        envelope(named + message((2, message((1, b'k'), (2, b'\xff'))))),
    ):
        _post(api, _object('ConfigMap'), body, _PROTOBUF)
