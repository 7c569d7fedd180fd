"""A user who may read the logs of pods gets no line of a deleted pod with the same name."""

from datetime import UTC, datetime

from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from kcore.logql.model import AGENT_PATH, SECOND, TIME_MAX, nanoseconds
from knode.logs.store.handlers import SearchHandlers
from knode.logs.store.living import LivingPods

POD = {'metadata': {'name': 'a', 'namespace': 'shop'}}
ALL = {'since': 0, 'pods': None}
PRESENT = ALL | {'starts': {}}


def test_a_pod_begins_with_the_oldest_line_of_any_of_its_logs_and_ends_with_its_directory(env, tmp_path):
    living = LivingPods(env)
    for first_line in (7, 5, 9, None):
        living.add(tmp_path, POD, first_line)
    assert living.fill_in({'shop': PRESENT, 'other': PRESENT}) == {'shop': ALL | {'starts': {'a': 5}}, 'other': PRESENT}
    assert living.fill_in({'shop': ALL}) == {'shop': ALL}
    tmp_path.rmdir()
    assert living.fill_in({'shop': PRESENT}) == {'shop': PRESENT}


def test_a_pod_whose_first_lines_are_rotated_away_begins_at_the_end_of_the_second_of_its_start(env, tmp_path):
    living = LivingPods(env)
    start = nanoseconds(datetime(2026, 1, 1, tzinfo=UTC))
    living.add(tmp_path, POD | {'status': {'startTime': '2026-01-01T00:00:00Z'}}, start + 9 * SECOND)
    assert living.fill_in({'shop': PRESENT})['shop']['starts'] == {'a': start + SECOND}


async def test_the_node_decides_which_pods_are_present_whatever_the_search_says(node):
    node.print('of a deleted namesake')
    node.print('of the present pod')
    assert len(await node.lines()) == 2
    node.collector.living = LivingPods(node.env)
    node.collector.living.add(node.root / 'pods' / 'a', POD, node.now)
    app = web.Application()
    app.add_routes(SearchHandlers(node.env, node.collector).routes())
    grants = {'shop': ALL | {'starts': {'a': 0}}}
    search = {'kind': 'lines', 'query': '{}', 'start': 0, 'end': TIME_MAX, 'grants': grants}
    async with TestClient(TestServer(app)) as client, client.post(AGENT_PATH, json=search) as answer:
        assert [line for _, line, _ in (await answer.json())['entries']] == ['of the present pod']
