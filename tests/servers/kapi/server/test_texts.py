"""The routes that read and write YAML for the dashboard."""

import random
from types import SimpleNamespace
from typing import Any

import pytest

from kapi.server.bodies import BODY_BYTES_MAX
from kapi.ui.texts import FIELDS_MAX, VALUES_MAX
from kclient.blocking import manifests
from kcore.meta.equality import equal
from tests.support.ui import awkward

READ, WRITE, LOCATE = (f'/kubeling/yaml/{route}' for route in ('read', 'write', 'locate'))
HEAD = 'apiVersion: v1\nkind: Thing\n'


async def test_the_text_of_an_object_is_read_as_that_object_here_and_by_kctl(api: Any) -> None:
    rng = random.Random(1)
    for _ in range(150):
        obj = {'apiVersion': 'v1', 'kind': 'Thing', 'metadata': {}, 'spec': awkward.mapping(rng, 3, 8)}
        text = (await api.post(WRITE, obj)).json['text']
        assert '\r' not in text, 'the editor would take it for the end of a line'
        (item,) = (await api.post(READ, text.encode())).json['items']
        assert equal(item['object'], obj), text
        assert [manifest.obj for manifest in manifests.parse(text.encode(), 'text')] == [obj]


async def test_every_user_may_convert_but_no_stranger(world: SimpleNamespace) -> None:
    for route, body in ((READ, HEAD.encode()), (WRITE, {}), (LOCATE, HEAD.encode())):
        assert (await (await world.user('alice')).post(route, body)).status == 200
        assert (await (await world.user()).post(route, body)).status == 403


@pytest.mark.parametrize(
    ('text', 'line', 'message'),
    [
        (f'{HEAD}a: b: c', 3, 'mapping values are not allowed'),
        (f'{HEAD}a: 1\na: 2', 4, 'key "a" is repeated'),
        ('{"apiVersion": "v1",\n"apiVersion": "v2"}', 2, 'is repeated'),
        (f'{HEAD}a: .nan', 3, 'is no number of JSON'),
        (f'{HEAD}---\n---\n{HEAD}metadata:\n  labels:\n    a: 1.10', 9, 'labels.a: text is expected'),
        ('apiVersion: v1\nkind: List\nitems:\n- kind: Thing', 4, 'an object without apiVersion'),
        (f'{HEAD}a: \0', 1, 'control characters are not allowed'),
        (f'{HEAD}a: {"[" * 300}{"]" * 300}', 3, 'nested too deeply'),
        (f'{HEAD}a: [{"0," * VALUES_MAX}]', 3, 'too many values'),
        (f'{HEAD}a: ' + f'[{"0," * (VALUES_MAX // 2)}\n ' * 3, 4, 'too many values'),
    ],
    ids=range(10),
)
async def test_a_mistake_is_reported_with_its_line(api: Any, text: str, line: int, message: str) -> None:
    problem = (await api.post(READ, text.encode())).json['problem']
    assert message in problem['message']
    assert problem['line'] == line


async def test_fields_are_located_in_their_document(api: Any) -> None:
    text = f'{HEAD}---\n# none\n---\n{HEAD}data:\n  a.b: 1\nports:\n- name: x\n  port: 1\n'.encode()
    assert [item['document'] for item in (await api.post(READ, text)).json['items']] == [0, 2]
    fields = {
        'data[a.b]': 9,
        'data.a.b': 9,
        'ports[0].port': 12,
        'ports.port': 12,
        'ports[1]': 10,
        'ports': 10,
        'other': 6,
    }
    answer = await api.post(LOCATE, text, params=[('document', '2'), *(('field', field) for field in fields)])
    assert [place['line'] for place in answer.json['places']] == list(fields.values())


def nested(value: Any, levels: int) -> Any:
    for _ in range(levels):
        value = [value]
    return value


async def test_input_that_is_or_would_become_too_large_is_refused(api: Any) -> None:
    long = 'x' * 100_000
    for route, body in (
        (READ, b'#' * (BODY_BYTES_MAX + 1)),
        (READ, f'{HEAD}a: &a {long}\nb: [{"*a," * 100}]'.encode()),
        (READ, {'apiVersion': long, 'kind': 'ThingList', 'items': [{}] * 100}),
        (READ, b'---\n' * (VALUES_MAX + 1)),
        (LOCATE, {'a': [0] * VALUES_MAX}),
        (WRITE, [0] * VALUES_MAX),
        (WRITE, nested('x\n' * 50_000, 200)),
        (WRITE, b'[' * 255 + b']' * 255),
    ):
        assert (await api.post(route, body)).status == 413, str(body)[:60]
    assert (await api.post(WRITE, b'[' * 254 + b']' * 254)).status == 200


async def test_the_index_of_a_document_may_have_as_many_digits_as_the_limit_of_values(api: Any) -> None:
    index = '0' * len(str(VALUES_MAX))
    assert (await api.post(f'{LOCATE}?document={index}&field=kind', HEAD.encode())).json['places'][0]['line'] == 2
    assert (await api.post(f'{LOCATE}?document=0{index}&field=kind', HEAD.encode())).status == 400


async def test_a_wrong_request_is_refused(api: Any) -> None:
    for route, body in (
        (WRITE, b'{'),
        (LOCATE, b'a: b: c'),
        (f'{LOCATE}?document=-1', HEAD.encode()),
        (f'{LOCATE}?document={"1" * 5000}', HEAD.encode()),
        (f'{LOCATE}?{"field=a&" * (FIELDS_MAX + 1)}', HEAD.encode()),
    ):
        assert (await api.post(route, body)).status == 400, route[:60]
    assert (await api.get(READ)).status == 405
    assert (await api.post('/kubeling/yaml/other', {})).status == 404
