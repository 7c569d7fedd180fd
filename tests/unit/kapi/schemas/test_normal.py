"""Objects take the form that a Go server writes, and the one-pass checks agree with the general walks."""

import random
from collections.abc import Iterator
from typing import Any

import orjson
import pytest

from kapi.kinds.core import pod
from kapi.schemas import pruning, structural
from kapi.schemas.builtin import builtin_definitions, schema_for
from kapi.schemas.normal import normalise
from kapi.schemas.props import EMBEDDED_RESOURCE, PRESERVE_UNKNOWN
from kapi.schemas.schema import SchemaErrors
from kapi.storage.codec import clone
from kcore.features.gates import gates_of
from kcore.meta import gvk
from tests.support.kapi.objects import value_of

ODD = (None, None, None, [], {}, [None], {'x': None}, {'x': 'y'}, '', 'x', 0, 1.0, True, 2**31, '2024-02-30T00:00:00Z')
CORE = 'api.core.v1'
SCHEMA = 'apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps'
UNSTAMPED = {'creationTimestamp': None}
FORMS = {
    'plain zeros go': (f'{CORE}.EnvVar', {'name': 'a', 'value': '', 'valueFrom': None}, {'name': 'a'}),
    'pointers stay': (f'{CORE}.SecurityContext', same := {'runAsUser': 0, 'privileged': False}, same),
    'empty collections go': (f'{CORE}.ResourceRequirements', {'limits': {}, 'claims': []}, {}),
    'scalars appear': (f'{CORE}.ResourceFieldSelector', {}, {'resource': '', 'divisor': '0'}),
    'structs appear': ('api.coordination.v1.Lease', {}, {'metadata': UNSTAMPED, 'spec': {}}),
    'an empty list is null': ('api.rbac.v1.Role', {'rules': []}, {'metadata': UNSTAMPED, 'rules': None}),
    'a null element is a zero': (f'{CORE}.HostAlias', {'hostnames': [None]}, {'ip': '', 'hostnames': ['']}),
    'quantities': (f'{CORE}.VolumeResourceRequirements', {'limits': {'a': 20, 'b': '0.5', 'c': None, 'd': '1.1Ki'}},
                   {'limits': {'a': '20', 'b': '500m', 'c': '0', 'd': '1126400m'}}),
    'times': (f'{CORE}.ContainerStateRunning', {'startedAt': '2026-01-01T01:00:00.5+01:00'},
              {'startedAt': '2026-01-01T00:00:00Z'}),
    'the zero time': (f'{CORE}.ContainerStateRunning', {'startedAt': '0001-01-01T00:00:00Z'}, {'startedAt': None}),
    'bytes': (f'{CORE}.Secret', {'data': {'a': 'aGVs\r\nbG8=\n', 'b': 'YR=='}},
              {'metadata': UNSTAMPED, 'data': {'a': 'aGVsbG8=', 'b': 'YQ=='}}),
    'nested schemas': (SCHEMA, {'items': {'nullable': False, 'default': False}}, {'items': {'default': False}}),
}  # fmt: skip


@pytest.mark.parametrize(('name', 'given', 'normal'), FORMS.values(), ids=FORMS)
def test_a_value_takes_the_form_that_go_writes(name, given, normal):
    assert normalise(builtin_definitions(gates_of('1.33')).node(f'io.k8s.{name}'), made := clone(given))
    assert orjson.dumps(made, option=orjson.OPT_SORT_KEYS) == orjson.dumps(normal, option=orjson.OPT_SORT_KEYS)


def places(value: Any) -> Iterator[tuple[Any, Any]]:
    for key in list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from places(value[key])


def variants(obj: Any, rng: random.Random, count: int) -> Iterator[Any]:
    for _ in range(count):
        variant = clone(obj)
        holder, key = rng.choice(list(places(variant)))
        holder[key] = clone(rng.choice(ODD))
        yield variant


@pytest.mark.parametrize('resource', [gvk.PODS, gvk.NODES, gvk.SECRETS, gvk.LEASES, gvk.CRDS], ids=str)
def test_the_one_pass_normaliser_agrees_with_the_full_check_and_is_idempotent(resource):
    schema = schema_for(resource)
    rng = random.Random(1)
    verdicts = set()
    for _ in range(12):
        for obj in variants(value_of(schema.root, rng) | {'kind': 'K'}, rng, 15):
            found = schema.inspect(obj)
            normalised = clone(obj)
            passed = schema.normalise(normalised)
            verdicts.add(passed)
            assert schema.inspect(normalised) == found
            assert passed == (found == SchemaErrors()) or resource is gvk.CRDS  # parts of a schema are not strict
            if passed:
                normal = orjson.dumps(normalised)
                assert schema.normalise(normalised)
                assert orjson.dumps(normalised) == normal
    assert verdicts == {True, False}


def test_defaults_and_prepare_keep_a_pod_in_its_normal_form():
    schema = schema_for(gvk.PODS)
    rng = random.Random(1)
    assert pod.STRATEGY.keeps_normal_form
    for _ in range(500):
        obj = value_of(schema.root, rng) | {'kind': 'Pod'}
        assert schema.normalise(obj)
        if b'"containerPort":0' not in orjson.dumps(obj):  # validation refuses it
            pod.STRATEGY.default(obj)
            pod.STRATEGY.adapt(obj, None)
            pod.STRATEGY.prepare(obj, None)
            again = clone(obj)
            assert schema.normalise(again)
            assert again == obj


def test_a_clean_custom_object_needs_no_pruning_and_no_defaults():
    item = {'type': 'object', 'properties': {'n': {'type': 'integer', 'default': 1}, 's': {'type': 'string'}}}
    fields = {
        'list': {'type': 'array', 'items': item},
        'map': {'type': 'object', 'additionalProperties': item},
        'free': {**item, PRESERVE_UNKNOWN: True},
        'inner': {**item, EMBEDDED_RESOURCE: True},
    }
    props = {'type': 'object', 'properties': fields}
    verdicts = set()
    shape = structural.Shape(props, root=True)
    one = {'n': 2, 's': 'a'}
    plain = {'kind': 'K', 'list': [one], 'map': {'a': one}, 'free': {**one, 'z': [1]}, 'inner': {**one, 'kind': 'I'}}
    for obj in (*variants(plain, random.Random(1), 400), {'inner': {**one, 'metadata': {'z': 1}}}):
        clean = shape.is_clean(obj, defaulted=True)
        verdicts.add(clean)
        pruning.prune(builtin_definitions().object_meta, props, settled := clone(obj), root=True)
        pruning.tidy(builtin_definitions().object_meta, props, settled, pruning.AddedDefaults())
        shape.default(settled, pruning.AddedDefaults())
        assert not clean or settled == obj
    assert verdicts == {True, False}
