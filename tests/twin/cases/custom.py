"""Definitions and their objects: structure, pruning, defaults, formats, ratcheting, subresources and names."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.cases._definitions import (
    EMBEDDED,
    INT,
    INT_OR_STRING,
    KEYS,
    LIST_TYPE,
    PRESERVE,
    RULES,
    STR,
    array,
    definition,
    fields,
    instance,
    ruled,
)
from tests.twin.session import TABLE, Session

_KEYED = array({**fields(k=STR, v=INT), 'required': ['k']}, **{LIST_TYPE: 'map', KEYS: ['k']})
_INNER = {'type': 'object', EMBEDDED: True, PRESERVE: True}
_KEYWORDS: dict[str, list[Any]] = {
    'type': ['', 'null', 'text', 'object', 'array', None], 'nullable': [True], 'title': ['t'], 'description': ['d'],
    'default': [1, 'a', {}, {'z': 1}, [], None], 'enum': [[], ['a', 1]], 'minProperties': [1], 'maxLength': [-1],
    'pattern': ['(', ''], 'uniqueItems': [True, False], 'required': [['z'], []], 'example': [1], 'format': ['x'],
    'id': ['a'], '$schema': ['a'], '$ref': ['a', ''], 'definitions': [{'a': STR}, {}], 'dependencies': [{'a': ['b']}],
    'patternProperties': [{'a': STR}], 'additionalItems': [False], 'items': [STR, {}, [STR], {'type': 1}],
    'additionalProperties': [True, False, STR, {}, {**STR, 'default': 1}],
    'properties': [{'metadata': STR}, {'kind': INT}, {'metadata': fields(labels=STR)},
        {'apiVersion': {**STR, 'default': 'a'}},
                   {'metadata': {'type': 'object', 'description': 'd'}},
                   {'metadata': fields(name={**STR, 'default': 'a'})}],
    'anyOf': [[INT, STR], [STR, INT], [{'required': ['a']}], [{'properties': {'z': {'minimum': 1}}}],
        [{'pattern': '('}]],
    'allOf': [[{'anyOf': [INT, STR]}], [ruled({}, 'true')], [{'items': {}}], [{'properties': {'metadata': {}}}]],
    'not': [{}, {'default': 1, 'nullable': True, 'additionalProperties': True}],
    PRESERVE: [True, False], EMBEDDED: [True, False], INT_OR_STRING: [True], KEYS: [['k'], ['k', 'k'], ['v', 'z']],
    LIST_TYPE: ['set', 'map', 'atomic', ''], 'x-kubernetes-map-type': ['atomic', 'x'],
    RULES: [[], [{}], [{'rule': 'false'}], [{'rule': 'self == oldSelf'}], [{'rule': 'true', 'optionalOldSelf': False}],
            [{'rule': 'true\n&& true'}], [{'rule': 'true', 'message': ' ', 'messageExpression': ' ', 'reason': ''}],
            [{'rule': 'true', 'fieldPath': '.k'}], [{'rule': 'true', 'fieldPath': "['k']", 'messageExpression': '1'}]],
}  # fmt: skip


def every_keyword_in_every_place(api: Session) -> None:
    shapes = {'string': {**STR, 'default': 'a'}, 'object': fields(k=STR), 'keyed': _KEYED, 'embedded': _INNER}
    shapes['untyped'] = {PRESERVE: True}
    for word, values in _KEYWORDS.items():
        for value in values:
            roots = {name: fields(spec={**shape, word: value}) for name, shape in shapes.items()}
            roots['item'] = fields(spec=array({**fields(k=STR), word: value}, **{LIST_TYPE: 'set'}))
            roots['root'] = roots['status'] = {**fields(k=STR), word: value}
            for place, root in roots.items():
                api.note = f'{place}: {word}={value}'
                more = {'subresources': {'status': {}}} if place == 'status' else {}
                api.create(definition('Keyword', root, **more), dryRun='All')


_SHAPES: dict[str, Obj] = {
    'text': {**STR, 'minLength': 2, 'maxLength': 3, 'pattern': '^a'}, 'whole': {**INT, 'format': 'int32'},
    'bounded': {'type': 'number', 'minimum': 0.5, 'maximum': 2, 'exclusiveMaximum': True},
    'stepped': {'type': 'number', 'multipleOf': 0.5}, 'flag': {'type': 'boolean', 'default': True},
    'choice': {**STR, 'enum': ['b', 'a', None], 'nullable': True}, 'number': {**INT, 'enum': [1, 0]},
    'time': {**STR, 'format': 'date-time'}, 'port': {INT_OR_STRING: True, 'anyOf': [INT, STR]}, 'any': {PRESERVE: True},
    'open': {'type': 'object', 'additionalProperties': True}, 'shut': {'type': 'object', 'additionalProperties': False},
    'map': {'type': 'object', 'additionalProperties': ruled({**INT, 'default': 5}, 'self > 1'), 'minProperties': 1},
    'set': array({**INT, 'default': 5}, maxItems=2, **{LIST_TYPE: 'set'}), 'keyed': _KEYED, 'inner': _INNER,
    'loose': array(fields(k=STR), **{PRESERVE: True}),
    'either': {**fields(k=STR, v=INT), 'oneOf': [{'required': ['v']},
        {'required': ['k'], 'properties': {'k': {'enum': ['b']}}}]},
    'all': {**INT, 'allOf': [{'minimum': 1}, {'maximum': 1}], 'not': {'enum': [2]}},
    'pathed': ruled(fields(k=STR), 'has(self.k)', fieldPath='.k', reason='FieldValueRequired'),
}  # fmt: skip
_VALUES: list[Any] = [
    None, True, 0, 1, 2, 1.0, 1.5, 2**31, 2**60, 2**63, '', 'a', 'bbbb', [], [1, 1, 1], [None],
    [{'k': 'a', 'z': 1}] * 2,
    {}, {'k': 'a'}, {'k': None}, {'v': 1}, {'k': {'z': 1}}, {'k': 'b', 'v': 2}, {'apiVersion': 1, 'kind': 'A'},
    {'apiVersion': 'a/b/c', 'kind': 'a b'}, {'apiVersion': '', 'kind': '', 'metadata': {'name': 1}},
    {'apiVersion': 'v1', 'kind': 'A', 'metadata': {'name': 'a/b', 'namespace': 'A', 'labels': {'a b': ''}}},
    {'apiVersion': 'v1', 'kind': 'A', 'metadata': {'z': 1, 'name': '', 'labels': {}, 'creationTimestamp': None}},
]  # fmt: skip


def every_value_in_every_shape(api: Session) -> None:
    api.define(definition('Shape', fields(spec=fields(**_SHAPES))))
    for name in _SHAPES:
        for value in _VALUES:
            api.note = f'{name}={value}'
            api.create(instance('Shape', spec={name: value}), dryRun='All')


_FORMATS = {
    'uri': ['a', '/a', 'a:b', 'http://a b', 'http://a:b', 'http://a:1/%', 'http://[::1]:1/a b?%', '*', '//a',
        'http://'],
    'email': ['a@b', 'A B <a@b.c>', 'a..b@c', '"a b"@c', 'a@b,c@d', 'a', 'a@b (c)', 'a@'],
    'hostname': ['a', 'a-b', 'ab-c', 'a.b', 'a.bc', 'A.bc.', 'é.de', '1.2.3.4', 'a_b.cd'],
    'ipv4': ['1.2.3.4', '01.2.3.4', '::ffff:1.2.3.4', '1.2.3', '::1'],
    'ipv6': ['::1', '1.2.3.4', 'fe80::1%a', '::00001'],
    'cidr': ['1.2.3.4/8', '01.0.0.0/08', '1.0.0.0/33', '1.0.0.0/255.0.0.0', '::/0'], 'ip': ['a'],
    'k8s-short-name': ['A'],
    'mac': ['00:11:22:33:44:55', '00:11-22:33:44:55', '0011.2233.4455.6677', '001122334455'],
    'uuid': ['0' * 32, '0' * 32 + '\n'], 'isbn': ['0321751043', '0321751044', '978-0321751041'],
    'creditcard': ['4111 1111 1111 1111', '4111111111111112'], 'ssn': ['111-11-1111', '111111111'],
    'rgbcolor': ['rgb(1, 2,3)', 'rgb(256,0,0)'], 'byte': ['YQ==', 'YQ', 'Y===', 'YQ==\n', '-_-_'],
    'date': ['2020-02-29', '2021-02-29', '20200229'], 'duration': ['1h2m', '0', '1', 'in 2 Days', '1y', 'P1D', '1.5d'],
    'date-time': ['2020-01-01t00:00:00z', '2020-01-01T00:00:00', '2020-01-01T24:00:00Z', '2020-01-01T00:00:00,1+99:00'],
}  # fmt: skip


def formats_of_strings(api: Session) -> None:
    api.define(definition('Format', fields(**{name: {**STR, 'format': name} for name in _FORMATS})))
    for name, texts in _FORMATS.items():
        for text in ('', *texts):
            api.note = f'{name}={text!r}'
            api.create(instance('Format', **{name: text}), dryRun='All')


def names_of_objects(api: Session) -> None:
    api.define(definition('Name', ruled(fields(), "self.metadata.name != 'b'")))
    for name in ('My_Thing', 'a b:c', 'a' * 254, 'a.b', 'b', 'a%b', ''):
        api.create(instance('Name', name), dryRun='All')
    for base in ('A', 'a-', 'a.'):
        api.create(instance('Name') | {'metadata': {'generateName': base, 'name': 'a'}}, dryRun='All')


def the_status_and_the_scale(api: Session) -> None:
    scale = {'specReplicasPath': '.spec.n', 'statusReplicasPath': '.status.n', 'labelSelectorPath': '.status.s'}
    root = fields(spec={PRESERVE: True}, status={**fields(k={**INT, 'minimum': 1}), PRESERVE: True})
    api.define(definition('Scaled', root, subresources={'status': {}, 'scale': scale}))
    stored = api.given(instance('Scaled', spec={'n': 1}))
    api.patch(stored, instance('Scaled', status=None), 'apply', 'status', fieldManager='a', dryRun='All')
    meta = {'finalizers': ['a.b/c'], 'annotations': {'a': 'b'}, 'labels': {'a': 'b'}}
    api.patch(stored, {'metadata': meta, 'spec': {'n': 2}, 'status': {'n': 1}}, sub='status')
    for value in (-1, 2**31, 'a', 1.5, 0):
        for key in 'nsk':
            api.note = f'{key}={value}'
            api.patch(stored, {'spec': {key: value}}, dryRun='All')
            api.patch(stored, {'status': {key: value}}, sub='status', dryRun='All')


def a_schema_becomes_stricter(api: Session) -> None:
    loose = fields(a=STR, r=INT, atomic=array(STR), keyed=_KEYED, set=array(INT), other=INT)
    crd = definition('Ratchet', fields(spec=loose))
    api.define(crd)
    spec = {'a': 'long', 'r': 0, 'atomic': ['long'], 'keyed': [{'k': 'a', 'v': 9}], 'set': [1, 1]}
    stored = api.given(instance('Ratchet', spec=spec))
    short = {**STR, 'maxLength': 1}
    keyed = _KEYED | {'items': {**_KEYED['items'], **fields(k=STR, v={**INT, 'maximum': 1})}}
    strict = fields(
        a=short,
        r=ruled(INT, 'self > 0'),
        atomic=array(short),
        keyed=keyed,
        set=array(INT, **{LIST_TYPE: 'set'}),
        other=INT,
    )
    api.patch(crd, {'spec': definition('Ratchet', fields(spec=strict))['spec']})
    api.until(lambda: not api.create(instance('Ratchet', 'b', spec=spec), dryRun='All').ok)
    for change in (
        {'other': 1},
        {'a': 'longer'},
        {'r': -1},
        {'atomic': ['long', 'b']},
        {'set': [2, 2]},
        {'keyed': [{'k': 'b'}, {'k': 'a', 'v': 9}]},
        {'keyed': [{'k': 'a', 'v': 8}]},
    ):
        api.note = str(change)
        api.patch(stored, {'spec': change}, dryRun='All')


def the_life_of_a_definition(api: Session) -> None:
    crd = definition('Life', fields(), deprecated=True)
    versions = crd['spec']['versions']
    versions.append(versions[0] | {'name': 'v2', 'storage': False, 'deprecated': False})
    api.create(crd)
    api.wait_for_kind(crd)
    api.get(crd)
    api.get(crd, headers=TABLE)
    held = api.given(instance('Life') | {'metadata': {'name': 'a', 'finalizers': ['a.b/c']}})
    api.get(held)
    for change in (
        {'scope': 'Namespaced'},
        {'names': {'kind': 'Other'}},
        {'versions': [versions[1] | {'storage': True}]},
    ):
        api.patch(crd, {'spec': change}, dryRun='All')
    for status in ({'storedVersions': ['v3']}, {'acceptedNames': {'plural': 'A'}}):
        api.patch(crd, {'status': status}, sub='status', dryRun='All')
    api.delete(crd)
    api.until(lambda: api.get(held).body['metadata'].get('deletionTimestamp'))
    api.create(instance('Life', 'b'))


def a_conversion_webhook_has_a_placeholder_for_its_authority(api: Session) -> None:
    def converted(kind: str, bundle: str) -> Obj:
        crd = definition(kind, fields())
        config = {'url': 'https://127.0.0.1:1', 'caBundle': bundle}
        webhook = {'clientConfig': config, 'conversionReviewVersions': ['v1']}
        crd['spec']['conversion'] = {'strategy': 'Webhook', 'webhook': webhook}
        return crd

    waiting = api.given(converted('Placeholder', 'Cg=='))
    api.until(lambda: 'InvalidCABundle' in str(api.get(waiting).body))
    api.get(waiting)
    api.define(converted('Trusting', ''))
    api.patch(converted('Trusting', ''), converted('Trusting', 'Cg=='))


def a_protected_group_needs_approval(api: Session) -> None:
    for group in ('k8s.io', 'edge.kubernetes.io', 'edge.x-k8s.io'):
        for text in ('', 'yes', 'unapproved, a test', 'http://a.example/1'):
            crd = definition('Approval', fields(), group)
            crd['metadata']['annotations'] = {'api-approved.kubernetes.io': text}
            api.create(crd, dryRun='All')
