"""The decisions about pods with ResourceClaims, without an API."""

import pytest

from kcontrol.scheduler import devices
from kcontrol.scheduler.core import Bind, Failure
from kcontrol.scheduler.queue import Place
from kcore.allocator.search import DeviceSearch
from kcore.meta.devices import reserved_for_entry
from tests.support.devices import (
    claim,
    device,
    device_class,
    device_request,
    device_slice,
    gpus,
    same,
    taint_rule,
    using,
)
from tests.support.kcontrol.scheduler.fixtures import Bench, make_node, make_pod

HARD = claim('hard', device_request(count=8), device_request(count=3), constraints=[same('numa', 'r1')])
NOT_HELPFUL = 'preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling.'


class DeviceBench(Bench):
    def __init__(self, release='', gates=(), **nodes):
        """`nodes` gives the devices of each node."""
        super().__init__(release=release, gates=gates)
        self.claims = {}
        self.core.devices_changed('class', None, device_class(extendedResourceName='x.io/gpu'))
        for name, own in nodes.items():
            self.nodes(make_node(name))
            self.core.devices_changed('slice', None, device_slice(own, name))

    def put(self, obj, **status):
        name = obj['metadata']['name']
        old = self.claims.get(name)
        self.claims[name] = {**obj, 'status': status}
        self.core.device_claim_changed(old, self.claims[name])

    def ask(self, wanted, **spec):
        """The decision about a new pod that uses a new claim of the same name."""
        self.put(wanted)
        name = wanted['metadata']['name']
        self.pods(make_pod(name, **using(name), **spec))
        return self.core.next()

    def write(self, decision):
        for use in decision.uses:
            self.put(use.claim, allocation=use.allocation, reservedFor=[reserved_for_entry(decision.pod.obj)])
        self.core.devices_settled(decision.uses)
        self.confirm(decision.pod)


def chosen(decision):
    return [f'{r["pool"]}/{r["device"]}' for use in decision.uses for r in use.allocation['devices']['results']]


def test_a_device_is_taken_from_the_decision_on_and_free_again_after_a_failed_write():
    bench = DeviceBench(n=gpus(1))
    first = bench.ask(claim('first', device_request()))
    assert isinstance(bench.ask(claim('second', device_request())), Failure)
    bench.now += 2
    assert bench.core.next() is None
    bench.core.devices_settled(first.uses)
    assert chosen(bench.core.next()) == ['n/g0']


def test_only_freed_or_new_devices_and_its_own_claim_wake_a_pod():
    bench = DeviceBench(n=gpus(1))
    first = bench.ask(claim('first', device_request()))
    bench.ask(claim('second', device_request()))
    bench.write(first)
    bench.put(claim('other', device_request()))
    bench.core.devices_changed('slice', device_slice(gpus(1)), device_slice(gpus(1)))
    assert bench.core.queue.place_of('uid-second') is Place.UNSCHEDULABLE
    bench.put(claim('first', device_request()))
    bench.now += 2
    assert chosen(bench.core.next()) == ['n/g0']


def test_a_pod_is_not_tried_while_its_claim_is_missing_or_being_allocated():
    bench = DeviceBench(a=gpus(1), b=gpus(1))
    bench.pods(make_pod('first', **using('c')), make_pod('second', **using('c')))
    assert bench.core.next() is None
    bench.put(claim('c', device_request()))
    first = bench.core.next()
    assert bench.core.next() is None
    bench.write(first)
    second = bench.core.next()
    assert (second.pod.node, [use.is_new for use in second.uses]) == (first.pod.node, [False])


@pytest.mark.parametrize(
    ('user', 'note'), [('p', 'deallocation of ResourceClaim completed'), ('other', 'still not schedulable')]
)
def test_a_claim_on_the_wrong_node_is_released_unless_another_pod_uses_it(user, note):
    bench = DeviceBench('1.34', a=gpus(1), b=[])
    [use] = bench.ask(claim('c', device_request())).uses
    bench.put(use.claim, allocation=use.allocation, reservedFor=[{'uid': f'uid-{user}'}])
    bench.core.devices_settled([use])
    failure = bench.failure(make_pod('p', nodeSelector={'kubernetes.io/hostname': 'b'}, **using('c')))
    assert failure.message.endswith(f'1 resourceclaim not available on the node. {note}, {NOT_HELPFUL}')
    assert (failure.released is not None) == (user == 'p')


def test_an_error_on_one_node_ends_the_attempt_and_is_retried():
    bench = DeviceBench('1.34', a=gpus(1), b=[device('bare')])
    failure = bench.ask(claim('c', device_request('A.numa == 0')))
    assert (failure.reason, failure.message) == (
        'SchedulerError',
        'running "DynamicResources" filter plugin: claim default/c: selector #0: CEL runtime error: no such key: numa',
    )
    assert bench.core.queue.place_of('uid-c') is Place.BACKOFF


@pytest.mark.parametrize(('release', 'nodes'), [('1.34', 'b'), ('1.35', 'a')])
def test_the_node_with_the_earlier_alternative_wins_from_1_35_on(release, nodes):
    bench = DeviceBench(release, a=gpus(2), b=gpus(1))
    bench.pods(make_pod('load', cpu='200m', nodeName='a'))
    assert bench.ask(claim('c', [device_request('A.model == "b"'), device_request()])).pod.node == nodes


@pytest.mark.parametrize(
    'change',
    [
        ('rule', None, taint_rule(pool='n')),
        ('class', device_class(), device_class(selectors=device_request('false')['selectors'])),
        ('slice', device_slice(gpus(1)), None),
    ],
)
def test_what_is_known_of_a_node_ends_with_a_change_of_its_devices(change):
    bench = DeviceBench(n=gpus(1))
    bench.core.new_verdicts(bench.ask(claim('large', device_request()), cpu='99').pod)
    bench.core.devices_changed(*change)
    assert '1 cannot allocate all claims' in bench.ask(claim('c', device_request())).message


@pytest.mark.parametrize('release', ['1.35', '1.36'])
def test_devices_back_an_extended_resource_where_the_node_lacks_it(release):
    bench = DeviceBench(release, a=gpus(2))
    bench.nodes(make_node('native', extended={'x.io/gpu': '2'}))
    containers = [{'name': 'c', 'resources': {'requests': {'x.io/gpu': '2'}}}]
    bench.pods(*(make_pod(f'p{i}', containers=containers) for i in range(3)))
    placed = {one.pod.node: chosen(one) for one in iter(bench.core.next, None) if isinstance(one, Bind)}
    assert placed == {'native': [], **({'a': ['a/g0', 'a/g1']} if release == '1.36' else {})}


def test_each_attempt_for_a_hard_claim_is_short_and_goes_on_where_the_last_one_ended(monkeypatch):
    monkeypatch.setattr(devices, 'LOOKS_PER_DEVICE', 0)
    bench = DeviceBench(**{f'n{i}': gpus(32) for i in range(3)})
    bench.configure('profiles: [{pluginConfig: [{name: DynamicResources, args: {filterTimeout: 200ms}}]}]')
    messages = [bench.ask(HARD).message]
    while bench.core.queue.place_of('uid-hard') is Place.BACKOFF:
        bench.now += 10
        messages.append(bench.core.next().message)
    assert ['3 timed out trying to allocate devices' in message for message in messages] == [True] * 3
    easy = device_slice([device(f'g{i}', numa=0) for i in range(11)], 'n1')
    bench.core.devices_changed('slice', device_slice(gpus(32), 'n1'), easy)
    bench.now += 10
    assert bench.core.next().pod.node == 'n1'


@pytest.mark.parametrize(('bounded', 'reason'), [('true', 'timed out trying'), ('false', 'cannot allocate all')])
def test_the_search_has_no_limit_while_its_gate_is_closed(bounded, reason):
    bench = DeviceBench(gates=(f'DRASchedulerFilterTimeout={bounded}',), n=gpus(11))
    bench.configure('profiles: [{pluginConfig: [{name: DynamicResources, args: {filterTimeout: 10ms}}]}]')
    assert reason in bench.ask(HARD).message


def test_replicas_fill_many_nodes_with_two_searches_each(monkeypatch):
    searches = []
    run = DeviceSearch.run
    monkeypatch.setattr(DeviceSearch, 'run', lambda self, requests: searches.append(1) or run(self, requests))
    bench = DeviceBench(**{f'n{i}': gpus(8) for i in range(30)})
    taken = []
    for i in range(60):
        decision = bench.ask(claim(f'c{i}', device_request('A.numa < 4', count=4)))
        bench.write(decision)
        taken += chosen(decision)
    assert len(set(taken)) == 240
    assert '30 cannot allocate all claims' in bench.ask(claim('late', device_request('A.numa < 4', count=4))).message
    assert len(searches) == 30 + 2 * 60
