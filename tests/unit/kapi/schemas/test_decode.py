"""Bodies against schemas: the texts that clients and the conformance suite look for."""

import contextlib
import json
import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kapi.kinds import KINDS
from kapi.schemas import DecodeError, StrictError, conform_to_schema, gojson, parse_json, schema_for
from kapi.schemas.decode import MAX_DEPTH
from kapi.schemas.schema import ObjectWithPairs
from kcore.meta import gvk

DEPLOYMENT = schema_for(gvk.DEPLOYMENTS)
PREFIX = 'Deployment in version "v1" cannot be handled as a Deployment: '


def strict(body):
    return conform_to_schema(parse_json(body), DEPLOYMENT, 'Strict')


def test_unknown_and_duplicate_fields_are_reported_in_document_order():
    with pytest.raises(StrictError) as raised:
        strict(b'{"spec": {"colour": "red", "replicas": 1, "replicas": 2}}')
    assert (
        str(raised.value)
        == PREFIX + 'strict decoding error: unknown field "spec.colour", duplicate field "spec.replicas"'
    )


def test_without_strict_validation_unknown_fields_are_dropped_with_warnings():
    body = b'{"spec": {"colour": {"a": 1}, "replicas": 1, "replicas": 2}}'
    obj, warnings = conform_to_schema(parse_json(body), DEPLOYMENT, 'Warn')
    assert obj == strict(b'{"spec": {"replicas": 2}}')[0]
    assert warnings == ['unknown field "spec.colour"', 'duplicate field "spec.replicas"']
    assert conform_to_schema(parse_json(body), DEPLOYMENT, 'Ignore') == (obj, [])


@pytest.mark.parametrize(
    ('body', 'text'),
    [
        (
            b'{"spec":{"replicas":"x"}}',
            'unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32',
        ),
        (
            b'{"spec":{"replicas":1.5}}',
            'unmarshal number 1.5 into Go struct field DeploymentSpec.spec.replicas of type int32',
        ),
        (b'{"spec":{"replicas":9999999999}}', 'unmarshal number 9999999999 into Go struct field'),
        (
            b'{"spec":{"replicas":true}}',
            'unmarshal bool into Go struct field DeploymentSpec.spec.replicas of type int32',
        ),
        (
            b'{"metadata":{"labels":{"a":1}}}',
            'unmarshal number into Go struct field ObjectMeta.metadata.labels of type string',
        ),
        (
            b'{"spec":{"template":{"spec":{"containers":{}}}}}',
            'PodSpec.spec.template.spec.containers of type []v1.Container',
        ),
        (
            b'{"spec":{"template":{"spec":{"containers":[{"image":3}]}}}}',
            'Container.spec.template.spec.containers.image',
        ),
        (b'{"spec":[]}', 'unmarshal array into Go struct field Deployment.spec of type v1.DeploymentSpec'),
        (b'{"metadata":{"creationTimestamp":"x"}}', 'parsing time "x" as "2006-01-02T15:04:05Z07:00"'),
        (
            b'{"spec":{"template":{"spec":{"containers":[{"resources":{"limits":{"cpu":"1x"}}}]}}}}',
            'quantities must match',
        ),
    ],
)
def test_a_wrong_type_is_always_refused_in_gos_words(body, text):
    for validation in ('Strict', 'Warn', 'Ignore'):
        with pytest.raises(DecodeError) as raised:
            conform_to_schema(parse_json(body), DEPLOYMENT, validation)
        assert str(raised.value).startswith(PREFIX)
        assert text in str(raised.value)


def test_a_repeated_field_is_merged_into_its_first_occurrence():
    obj, _ = conform_to_schema(
        parse_json(b'{"metadata":{"name":"x"},"metadata":null,"metadata":{"uid":"u"}}'), DEPLOYMENT
    )
    assert obj['metadata'] == {'name': 'x', 'uid': 'u'}
    with pytest.raises(DecodeError, match='cannot unmarshal number'):
        conform_to_schema(parse_json(b'{"spec":{},"spec":{"replicas":-9223372036854775809}}'), DEPLOYMENT)


def test_invalid_unicode_is_repaired():
    assert parse_json(b'{"a":"\xff\\ud800\\\\ud800\\ud83d\\ude00"}') == {'a': '\ufffd\ufffd\\ud800\U0001f600'}


@pytest.mark.parametrize(
    ('body', 'text'),
    [
        (b'{"a":[', 'unexpected end of JSON input'),
        (b'{"a":1,}', "invalid character '}' looking for beginning of object key string"),
        (b'{"a":[1 2]}', "invalid character '2' after array element"),
        (b'{"a":tru}', "invalid character '}' in literal true (expecting 'e')"),
        (b'{"kind":[]}', 'json: cannot unmarshal array into Go struct field .kind of type string'),
    ],
)
def test_a_syntax_error_has_gos_words(body, text):
    with pytest.raises(DecodeError) as raised:
        parse_json(body)
    assert str(raised.value) == f'json parse error: {text}'


def test_the_scanner_refuses_exactly_what_is_not_json():
    rng = random.Random(1)
    pieces = [*'{}[]:,"-.e01 \\', '"a"', '"a":', 'null', 'tr', '\\u00', '\n']
    for _ in range(5000):
        text = ''.join(rng.choices(pieces, k=rng.randint(0, 6)))
        try:
            json.loads(text)
        except ValueError:
            assert gojson.syntax_error(text.encode()), text
        else:
            assert not gojson.syntax_error(text.encode()), text


def test_an_error_path_includes_the_list_index():
    with pytest.raises(StrictError, match=r'unknown field "spec.template.spec.containers\[1\].nam"'):
        strict(b'{"spec":{"template":{"spec":{"containers":[{"name":"a"},{"nam":"b"}]}}}}')


def test_broken_base64_is_refused():
    with pytest.raises(DecodeError, match='illegal base64 data'):
        conform_to_schema({'data': {'a': '!'}}, schema_for(gvk.SECRETS))


def test_the_nesting_depth_of_a_body_is_limited():
    deep = b'{"a":' * (MAX_DEPTH + 50) + b'1' + b'}' * (MAX_DEPTH + 50)
    with pytest.raises(DecodeError, match='nested deeper'):
        parse_json(deep)


@pytest.mark.parametrize('kind', KINDS, ids=lambda k: str(k.resource))
def test_every_kind_has_a_schema(kind):
    schema = schema_for(kind.resource)
    good = {'apiVersion': kind.resource.api_version, 'kind': kind.resource.kind, 'metadata': {'name': 'x'}}
    assert schema.normalise(good)
    assert not schema.normalise({'nope': 1})


_junk = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=3),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(['spec', 'metadata', 'template', 'containers', 'labels', 'x']), inner, max_size=3
        )
    ),
    max_leaves=12,
)


@given(st.dictionaries(st.sampled_from(['spec', 'metadata', 'status', 'x']), _junk, max_size=3))
def test_any_object_is_either_refused_or_normalised_to_a_valid_one(obj):
    try:
        made, _ = conform_to_schema(obj, DEPLOYMENT, 'Warn')
    except DecodeError:
        return
    assert DEPLOYMENT.normalise(made)


@given(st.binary(max_size=60))
def test_arbitrary_bytes_raise_nothing_but_a_decode_error(body):
    with contextlib.suppress(DecodeError):
        parse_json(body)


@pytest.mark.parametrize('body', [b'{"a":1,"a":1e7}', rb'{"a":1,"a":"\u003a"}', b'{"a": {"b": ":", "b": ":"}}\n'])
def test_a_repeated_key_is_found_however_the_rest_is_spelled(body: bytes) -> None:
    assert isinstance(parse_json(body), ObjectWithPairs)
