"""The removal of a drain's pods, on virtual time, beside a server that answers as scripted."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from kclient.errors import ApiError
from kctl.verbs.drain.removal import Removal

OPTIONS = {'disable_eviction': False, 'dry_run': 'none', 'grace_period': -1, 'overdue_s': 0}
BUDGET = {'code': 429, 'message': 'the budget is used up'}
NAMESPACE_ENDS = {'code': 403, 'details': {'causes': [{'reason': 'NamespaceTerminating'}]}}


def pod(name, uid='first', **meta):
    return {'metadata': {'namespace': 'shop', 'name': name, 'uid': uid, **meta}}


class Server:
    """Each eviction of a pod gets the next of its refusals. Without one left, the pod goes."""

    def __init__(self, **refusals):
        self.refusals = refusals
        self.pods = {name: pod(name) for name in refusals}
        self.now = 0
        self.evictions = []
        self.meanwhile = lambda: None

    def get(self, path):
        if found := self.pods.get(path.rpartition('/')[2]):
            return found
        raise ApiError({'code': 404})

    def stream(self, path, body):
        name = body['metadata']['name']
        self.evictions.append((self.now, name))
        if body['deleteOptions'].get('preconditions', {}).get('uid') not in (None, self.pods[name]['metadata']['uid']):
            raise ApiError({'code': 409})
        if self.refusals[name]:
            raise ApiError(self.refusals[name].pop(0))
        del self.pods[name]
        yield b'{}'

    def drain(self, timeout_s=0, **options):
        def pause(seconds):
            self.now += seconds
            assert self.now < 1000
            self.meanwhile()

        clock = SimpleNamespace(monotonic=lambda: self.now, wall=lambda: datetime.fromtimestamp(self.now, UTC))
        failures = Removal(self, OPTIONS | options, clock, pause).remove([*map(pod, self.refusals)], timeout_s)
        return {name: str(error) for (_, name), error in failures.items()}


@pytest.mark.parametrize('refusal', [BUDGET, NAMESPACE_ENDS])
def test_a_refused_eviction_is_repeated_and_does_not_delay_the_others(refusal):
    server = Server(held=[refusal] * 2, free=[])
    assert server.drain() == {}
    assert server.evictions == [(0, 'held'), (0, 'free'), (5, 'held'), (10, 'held')]


def test_a_pod_that_its_budget_holds_stays_and_fails_the_drain_at_the_timeout():
    server = Server(held=[BUDGET] * 9)
    assert server.drain(timeout_s=12) == {
        'held': 'error when evicting pods/"held" -n "shop": global timeout reached: 12s'
    }
    assert (server.now, [*server.pods]) == (12, ['held'])


def test_another_refusal_fails_that_pod_alone():
    server = Server(twice=[{'code': 500, 'message': 'two budgets'}], free=[])
    assert server.drain() == {'twice': 'error when evicting pods/"twice" -n "shop": two budgets'}
    assert [*server.pods] == ['twice']


def test_a_successor_that_came_after_the_list_is_not_evicted():
    server = Server(db=[])
    server.pods['db'] = pod('db', 'second')
    assert server.drain() == {}
    assert [*server.pods] == ['db']


def test_no_eviction_is_sent_for_a_successor_that_came_between_two_attempts():
    server = Server(db=[BUDGET])
    server.meanwhile = lambda: server.pods.update(db=pod('db', 'second'))
    assert server.drain() == {}
    assert server.evictions == [(0, 'db')]


def test_a_404_for_the_eviction_does_not_count_as_gone_while_the_pod_is_there():
    assert 'when waiting for pod "there"' in Server(there=[{'code': 404}]).drain(timeout_s=3)['there']


def test_a_pod_that_is_overdue_is_left_behind_only_on_request(capsys):
    server = Server(stuck=[NAMESPACE_ENDS] * 9)
    server.pods['stuck'] = pod('stuck', deletionTimestamp='1970-01-01T00:00:00Z')
    assert 'when waiting' in server.drain(timeout_s=20)['stuck']
    assert server.drain(overdue_s=30) == {}
    assert server.now == 31
    assert 'older than 30 seconds' in capsys.readouterr().out
