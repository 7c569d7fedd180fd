"""Two API processes on one port and one store. Each request of a client goes to the other process than its last."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.lab.rawclient import Request
from tests.lab.upstream import SERVICE_CIDR, Side
from tests.twin import sides

CORE = '/api/v1/namespaces/default'


@pytest.fixture(scope='module')
def side(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        ours = Side('ours', tmp_path_factory.mktemp('shared'), stack)
        sides.start_ours(ours, SERVICE_CIDR, processes=2)
        ours.wait_until_ready()
        yield ours


def create(client, plural, name, **fields):
    return client.send(Request('POST', f'{CORE}/{plural}', {'metadata': {'name': name}, **fields}))


def test_a_client_alternates_between_processes_that_have_their_own_metrics(side):
    client = side.client()
    client.send(Request('DELETE', f'{CORE}/podtemplates'))
    other, same = (client.send(Request('GET', '/metrics')).body for _ in range(2))
    assert 'resource="podtemplates",scope=' in same
    assert 'resource="podtemplates",scope=' not in other


def test_both_processes_read_and_watch_the_writes_of_both_in_order(side):
    client = side.client()
    start = client.send(Request('GET', f'{CORE}/serviceaccounts')).body['metadata']['resourceVersion']
    written = []
    for n in range(20):
        written.append(create(client, 'serviceaccounts', f'a{n}').body)
        for query in ({'resourceVersion': 0}, {}):
            assert client.send(Request('GET', f'{CORE}/serviceaccounts/a{n}', query=query)).body == written[-1]
    watch = Request('GET', f'{CORE}/serviceaccounts', query={'watch': 1, 'resourceVersion': start, 'timeoutSeconds': 1})
    for _ in side.api_addresses:
        assert [event['object'] for event in client.send(watch).body] == written


def test_a_quota_is_exact_for_concurrent_creates_through_both_processes(side):
    clients = [side.client() for _ in range(6)]

    def fill(number):
        return [create(clients[number], 'configmaps', f'c{number}-{n}').code for n in range(4)]

    create(clients[0], 'resourcequotas', 'ten', spec={'hard': {'configmaps': '10'}})
    with ThreadPoolExecutor(len(clients)) as pool:
        codes = [code for answers in pool.map(fill, range(len(clients))) for code in answers]
    assert sorted(codes) == [201] * 10 + [403] * 14
