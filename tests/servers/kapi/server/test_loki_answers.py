"""The forms in which the Loki API passes on what a node has found."""

from unittest.mock import ANY
from urllib.parse import urlencode

import pytest

from kapi.server.kubelet import KubeletClient
from kapi.usage.figures import Unreachable
from tests.support.kapi.rights import grant, rule

LABELS = {'pod': 'web'}
LINE = 'path=/ status=200'
COUNT = 'count_over_time({pod="web"}[1m])'
FOUND = {
    'streams': [LABELS],
    'totals': {'streams': 1},
    'entries': [[100 * 10**9, LINE, LABELS]],
    'ranges': [[[[['pod', 'web']], [[0, 3]]]]],
}


@pytest.fixture
async def get(api, monkeypatch):
    async def search_logs(self, node, search):
        return FOUND

    async def get(path: str, query: str = '{pod="web"}'):
        answer = await api.get(f'/loki/api/v1/{path}?start=60&end=120&step=60&{urlencode({"query": query})}')
        assert answer.status == 200, answer.text
        return answer.json.get('data', answer.json)

    monkeypatch.setattr(KubeletClient, 'search_logs', search_logs)
    await api.post('/api/v1/nodes', {'metadata': {'name': 'one'}})
    await api.get('/api/v1/nodes')  # a list waits for the cache
    return get


async def test_queries_give_streams_vectors_and_matrices(get):
    stream = {'stream': LABELS, 'values': [['100000000000', LINE]]}
    assert await get('query_range') == {'resultType': 'streams', 'result': [stream]}
    assert await get('query', COUNT) == {'resultType': 'vector', 'result': [{'metric': LABELS, 'value': [120, '3']}]}
    series = {'metric': LABELS, 'values': [[60, '3'], [120, '3']]}
    assert await get('query_range', COUNT) == {'resultType': 'matrix', 'result': [series]}


async def test_streams_and_fields_are_described(get):
    assert await get('labels') == await get('label') == ['pod']
    assert await get('series') == [LABELS]
    assert await get('index/stats') == {'streams': 1, 'chunks': 0, 'entries': 0, 'bytes': 0}
    types = {field['label']: field['type'] for field in (await get('detected_fields'))['fields']}
    assert types == {'detected_level': 'string', 'path': 'string', 'status': 'int'}


@pytest.mark.usefixtures('get')
async def test_a_tail_sends_each_warning_of_a_node_once_even_without_lines(api, monkeypatch):
    warned = {'warnings': ['lines were dropped'], 'more': True}
    answers = [{}, warned, warned, warned | {'entries': FOUND['entries']}]

    async def search_logs(self, node, search):
        if not answers:
            raise Unreachable('timed out')
        return answers.pop(0)

    monkeypatch.setattr(KubeletClient, 'search_logs', search_logs)
    async with api.watch('/loki/api/v1/tail', params={'query': '{pod="web"}'}) as message:
        first, warning, lines, silence = [await message() for _ in range(4)]
    assert first == {'streams': []}
    assert warning == {'streams': [], 'warnings': ['node one: lines were dropped']}
    assert lines == {'streams': [{'stream': LABELS, 'values': [['100000000000', LINE]]}]}
    assert silence['warnings'][0].endswith('timed out')


LOGS = rule('get', 'pods/log')
HISTORY = rule('get', 'pods/history')


@pytest.mark.usefixtures('get')
@pytest.mark.parametrize(
    ('rules', 'namespace', 'query', 'granted'),
    [
        ([LOGS, HISTORY], '', '{pod="web"}', None),
        ([LOGS, HISTORY], 'default', '{pod="web"}', {'default': {'pods': None}}),
        ([LOGS], 'default', '{pod="web"}', {'default': {'pods': None, 'starts': {}}}),
        ([LOGS], '', '{namespace="default"}', {'default': {'pods': None, 'starts': {}}}),
        ([rule('get', 'pods/log', 'web'), HISTORY], 'default', '{pod="web"}', {'default': {'pods': ['web']}}),
        ([LOGS], 'default', '{namespace="kube-system"}', 403),
        ([rule('get', 'pods'), HISTORY], 'default', '{pod="web"}', 403),
    ],
)
async def test_nodes_search_only_the_logs_that_the_user_may_get(
    world, api, monkeypatch, *, rules, namespace, query, granted
):
    asked = []

    async def search_logs(self, node, search):
        asked.append(search.grants)
        return FOUND

    monkeypatch.setattr(KubeletClient, 'search_logs', search_logs)
    await grant(api, 'eve', rules, namespace)
    answer = await (await world.user('eve')).get('/loki/api/v1/query_range', params={'query': query})
    if granted == 403:
        assert (answer.status, asked) == (403, [])
    else:
        assert answer.status == 200, answer.text
        assert asked == [granted and {name: {'since': ANY, **one} for name, one in granted.items()}]
