"""Every field of every stored kind comes back as it was written, as JSON and as protobuf.

No valid object has all fields, so validation and admission are off here. `tests/unit/kapi/kinds` tests the rules.
"""

from typing import Any

import orjson
import pytest

from kapi.admission.chain import AdmissionChain
from kapi.kinds import GOVERNING, KINDS
from kapi.schemas import protoencode, schema_for
from kcore.meta.schema import Node

STORED = [k for k in (*KINDS, *GOVERNING) if k.resource.plural != 'customresourcedefinitions']
"""The kinds under test. CRDs are left to tests/servers/kapi/crd, because their schema is a language of its own."""
UNKEPT = {
    '.stringData': 'becomes data',
    '.data.a': 'stringData wins',
    '.spec.configSource': 'the feature is removed',
    '.status.config': 'the feature is removed',
    '.endpoints[0].deprecatedTopology': 'cannot be written in v1',
    '.spec.volumeClaimTemplates[0].apiVersion': 'set by the server',
    '.spec.volumeClaimTemplates[0].kind': 'set by the server',
    **{
        f'.secrets[0].{key}': 'only the name is kept'
        for key in ('apiVersion', 'fieldPath', 'kind', 'namespace', 'resourceVersion', 'uid')
    },
}
VALUES = {
    'string': 'web',
    'int32': 1,
    'int64': 1,
    'number': 1.5,
    'boolean': True,
    'quantity': '100m',
    'int-or-string': 80,
    'time': '2026-01-02T03:04:05Z',
    'micro-time': '2026-01-02T03:04:05.000006Z',
    'bytes': 'YQ==',
    'any': {'a': [1, 'x', {'b': 'c'}]},
}


def filled(node: Node) -> Any:
    if node.name.endswith('.ObjectMeta'):
        return {'name': 'x', 'labels': {'a': 'web'}, 'annotations': {'a': 'web'}}
    if node.type == 'object':
        return {key: filled(child) for key, child in node.fields.items()}
    if node.type in {'map', 'array'}:
        return {'a': filled(node.items)} if node.type == 'map' else [filled(node.items)]
    return VALUES[node.type]


@pytest.fixture
def unchecked(api, world, monkeypatch):
    for kind in STORED:
        monkeypatch.setattr(kind.strategy, 'validate', lambda *_: ())
        monkeypatch.setattr(kind.strategy, 'validate_status', lambda *_: ())
    world.server.registry.admission = AdmissionChain([])
    world.server.registry.hooks.clear()
    monkeypatch.setattr('kapi.kinds.base.drop_gated', lambda *_: None)
    return api


@pytest.mark.parametrize('kind', STORED, ids=lambda k: f'{k.resource}')
async def test_every_written_field_is_read_back_unchanged(unchecked, kind):
    api = unchecked
    r = kind.resource
    sent = filled(schema_for(r).root) | {'apiVersion': r.api_version, 'kind': r.kind}
    status = sent.pop('status', None)
    collection = r.path('default') if r.namespaced else r.path()
    path = f'{collection}/x'
    strict = {'fieldValidation': 'Strict'}
    made = await api.post(collection, sent, params=strict)
    read = (await api.get(path)).json
    assert made.json == read
    _within(sent, read)
    assert (await api.put(path, read, params=strict)).json == read, 'writing what was read changes nothing'
    media = 'application/vnd.kubernetes.protobuf'
    assert (await api.put(path, protoencode.encode(read), content_type=media, params=strict)).json == read
    if kind.has_status:
        reply = await api.put(f'{path}/status', {**read, 'status': status}, params=strict)
        _within({'status': status}, reply.json)
        assert (await api.get(path)).json == reply.json


def _within(sent: Any, read: Any, where: str = '') -> None:
    """All that was sent is there, bit for bit; the server may have added defaults."""
    if isinstance(sent, dict) and isinstance(read, dict):
        for key, value in sent.items():
            if f'{where}.{key}' in UNKEPT:
                continue
            assert key in read or value in ({}, []), f'{where}.{key} is lost: {orjson.dumps(value).decode()}'
            _within(value, read.get(key, value), f'{where}.{key}')
    elif isinstance(sent, list) and isinstance(read, list):
        assert len(read) >= len(sent), where
        for index, value in enumerate(sent):
            _within(value, read[index], f'{where}[{index}]')
    else:
        assert sent == read, where
