"""The load balancer that `kctl url` creates beside a Service."""

import json
import re

import pytest

ASSIGNED = {'status': {'loadBalancer': {'ingress': [{'ip': '127.0.0.9'}]}}}


@pytest.fixture
def url(space, monkeypatch):
    """Creates a Service and asks for its URL, in a cluster where every load balancer has its address at once."""
    monkeypatch.setattr('kctl.verbs.url._local_cluster', lambda session: None)
    monkeypatch.setattr('kctl.verbs.url.states', lambda session, target, within_s: iter([ASSIGNED]))

    def call(name):
        assert space('create', 'service', 'clusterip', name, '--tcp=80').code == 0
        return space('url', name)

    return call


def balancers(space):
    """The name of each load balancer, by that of its owner."""
    services = json.loads(space('get', 'services', '-o', 'json').out)['items']
    found = [one['metadata'] for one in services if one['spec']['type'] == 'LoadBalancer']
    return {meta['ownerReferences'][0]['name']: meta['name'] for meta in found}


def test_each_service_gets_a_load_balancer_of_its_own_however_long_its_name(url, space):
    shortened = 'a{51}-[0-9a-f]{7}-url'
    wanted = {'web': 'web-url', 'a' * 59: 'a{59}-url', 'a' * 60: shortened, 'a' * 63: shortened}
    for name in wanted:
        done = url(name)
        assert (done.code, done.err) == (0, '')
        assert re.fullmatch(r'http://127\.0\.0\.9:\d+\n', done.out)
    found = balancers(space)
    assert [name for name, pattern in wanted.items() if not re.fullmatch(pattern, found.get(name, ''))] == []
    assert space('url', 'a' * 63).code == 0
    assert balancers(space) == found


def test_a_service_that_has_the_name_of_the_load_balancer_is_left_alone(url, space):
    assert space('create', 'service', 'clusterip', 'web-url', '--tcp=80').code == 0
    done = url('web')
    assert (done.code, done.err) == (1, 'error: service/web-url exists, and does not belong to service/web\n')
    assert not balancers(space)
