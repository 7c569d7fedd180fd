"""The indexes of volumes give the answers of a full scan, and their work does not grow with the number of volumes."""

import random
import sys
from collections import Counter

import pytest

from kcontrol.controllers.localstorage.usage import Usage
from kcontrol.freevolumes import FreeVolumes
from kcontrol.volumes import fitting_volumes, is_reachable_from, size_of
from kcore.meta.objects import name_of

MODES = ['ReadWriteOnce', 'ReadOnlyMany', 'ReadWriteMany']
HOSTNAME = 'kubernetes.io/hostname'
NODES = {name: {HOSTNAME: name, 'zone': zone} for name, zone in (('a', 'x'), ('b', 'x'), ('c', 'y'))}


def rule(key: str, operator: str, *values: str) -> dict:
    return {'key': key, 'operator': operator, 'values': list(values)}


TERMS = [
    {},
    {'matchExpressions': [rule(HOSTNAME, 'In', 'a', 'c')]},
    {'matchExpressions': [rule('zone', 'In', 'x'), rule(HOSTNAME, 'In', 'b', 'c')]},
    {'matchExpressions': [rule('zone', 'In', 'y')]},
    {'matchExpressions': [rule('zone', 'NotIn', 'y')]},
    {'matchFields': [rule('metadata.name', 'In', 'b')]},
]
SELECTORS = [None, None, {}, {'matchLabels': {'disk': 'ssd'}}, {'matchExpressions': [rule('disk', 'NotIn', 'ssd')]}]


def random_spec(rng: random.Random, modes: int) -> dict:
    rare = {'storageClassName': 'other', 'volumeMode': 'Block', 'volumeAttributesClassName': 'fast'}
    return {'accessModes': rng.sample(MODES, rng.randint(1, modes))} | {
        k: v for k, v in rare.items() if rng.random() < 0.1
    }


def random_volume(rng: random.Random, name: str) -> dict:
    spec = random_spec(rng, 3) | {'capacity': {'storage': rng.choice(['1Gi', '1024Mi', '2G', '3Gi'])}}
    terms = rng.sample(TERMS, rng.randint(0, 2))
    if terms:
        spec['nodeAffinity'] = {'required': {'nodeSelectorTerms': terms}}
    meta = {'name': name, 'labels': rng.choice([{}, {'disk': 'ssd'}, {'disk': 'hdd'}])}
    status = {}
    for part, key, value in ((spec, 'claimRef', {}), (meta, 'deletionTimestamp', 'now'), (status, 'phase', 'Failed')):
        if rng.random() < 0.1:
            part[key] = value
    return {'metadata': meta, 'spec': spec, 'status': status}


def test_the_index_of_free_volumes_finds_what_a_full_scan_finds_after_every_change():
    rng = random.Random(1)
    index = FreeVolumes()
    volumes = {}
    found = 0
    for _ in range(600):
        name = f'v{rng.randrange(20)}'
        volumes[name] = random_volume(rng, name) if rng.random() < 0.8 else None
        index.put(name, volumes[name])
        wanted = {'resources': {'requests': {'storage': rng.choice(['1Gi', '2G'])}}, 'selector': rng.choice(SELECTORS)}
        claim = {'spec': random_spec(rng, 2) | wanted}
        fitting = fitting_volumes(claim, filter(None, volumes.values()))
        search = index.search(claim)
        assert search.best() is next(iter(fitting), None)
        fitting.sort(key=lambda volume: (size_of(volume), name_of(volume)))  # the scheduler's order
        for node, labels in NODES.items():
            first, second, *_ = *(v for v in fitting if is_reachable_from(v, node, labels)), None, None
            assert search.best(node, labels) is first
            assert search.best(node, labels, but={name_of(first or {})}) is second
            found += second is not None
    assert found > 200
    for name in volumes:
        index.put(name, None)
    assert vars(index) == vars(FreeVolumes())


def calls(work) -> int:
    """How many functions `work` calls when it runs for the second time."""
    work()
    events = Counter()
    before = sys.getprofile()
    sys.setprofile(lambda _frame, event, _arg: events.update((event,)))
    try:
        work()
    finally:
        sys.setprofile(before)
    return events['call'] + events['c_call']


@pytest.mark.parametrize('told_by', ['nothing', 'size', 'label', 'node'])
def test_a_search_among_many_free_volumes_takes_no_more_work_than_among_few(told_by):
    def work_among(count: int) -> int:
        index = FreeVolumes()
        last = f'{count:03}'
        for name in (f'{n:03}' for n in range(1, count + 1)):
            terms = [{'matchExpressions': [rule('zone', 'In', 'x'), rule(HOSTNAME, 'In', name)]}]
            spec = {'capacity': {'storage': name}, 'nodeAffinity': {'required': {'nodeSelectorTerms': terms}}}
            index.put(name, {'metadata': {'name': name, 'labels': {'disk': name, 'type': 'ssd'}}, 'spec': spec})
        labels = {'type': 'ssd'} | ({'disk': last} if told_by == 'label' else {})
        wanted = {'requests': {'storage': last if told_by == 'size' else '1'}}
        claim = {'spec': {'resources': wanted, 'selector': {'matchLabels': labels}}}
        node = (last, {HOSTNAME: last, 'zone': 'x'}) if told_by == 'node' else ()
        assert name_of(index.search(claim).best(*node)) == ('001' if told_by == 'nothing' else last)
        return calls(lambda: index.search(claim).best(*node))

    assert work_among(200) < 1.5 * work_among(5)


def local(name: str, size: int, store: str = 's', **spec) -> dict:
    spec |= {'store': store, 'nodeName': f'node-of-{store}', 'size': size}
    return {'metadata': {'name': name}, 'spec': spec, 'status': {'used': 1}}


def test_a_promised_size_counts_once_whether_the_cache_shows_it_before_or_after():
    usage = Usage()
    usage.promise('a', 's', 10)
    assert usage.taken == {'s': 10}
    usage.changed(None, local('a', 10))
    usage.changed(None, local('b', 20))
    usage.promise('b', 's', 20)
    usage.changed(None, local('snapshot', 500, snapshot=True))
    usage.changed(None, local('elsewhere', 7, 't'))
    assert (usage.taken, usage.on_node) == ({'s': 31, 't': 7}, {'node-of-s': 3, 'node-of-t': 1})
    usage.promise('a', 's', 100)
    usage.changed(local('a', 10), local('a', 10))
    assert (usage.others('s', 'a'), usage.others('s', 'b'), usage.others('s', 'elsewhere')) == (21, 101, 121)
    for gone in (local('a', 10), local('b', 20), local('snapshot', 500), local('elsewhere', 7, 't')):
        usage.changed(gone, None)
    assert not any(vars(usage).values())


def test_a_new_volume_in_a_full_store_takes_no_more_work_than_in_an_empty_one():
    def work_beside(count: int) -> int:
        usage = Usage()
        for n in range(count):
            usage.changed(None, local(f'shown-{n}', 1))
            usage.promise(f'promised-{n}', 's', 1)

        def create_and_delete() -> None:
            assert usage.others('s', 'new') == 2 * count
            usage.promise('new', 's', 1)
            usage.changed(None, local('new', 1))
            usage.changed(local('new', 1), None)

        return calls(create_and_delete)

    assert work_beside(200) < 1.5 * work_beside(1)
