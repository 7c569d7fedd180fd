"""The search for devices. `scripts/twin scenarios devices` compares it with the real scheduler."""

import random
from itertools import combinations, product

import pytest

from kcore.allocator.capacity import consumption
from kcore.allocator.extended import claim_for, classes_by_resource
from kcore.allocator.inventory import DeviceInventory, DeviceUsage
from kcore.allocator.requests import OutOfSteps, StepLimit, requests_of
from kcore.allocator.results import build_allocation
from kcore.allocator.search import AllocationError, DeviceSearch
from kcore.features.gates import gates_of
from tests.support.devices import (
    ALL,
    DRIVER,
    claim,
    device,
    device_class,
    device_request,
    device_slice,
    gpus,
    same,
    taint_rule,
)


def opaque(text, *requests):
    return {'opaque': {'driver': DRIVER, 'parameters': text}, **({'requests': list(requests)} if requests else {})}


CLASSES = {'gpu': device_class(), 'tuned': device_class('tuned', config=[opaque('class')])}


def held(name, pool='n', **more):
    return {'driver': DRIVER, 'pool': pool, 'device': name, **more}


def allocate(objects, wanted, taken=(), release='', looks=2_000):
    """The allocation of a claim on the node `n` in zone `a`; None if there is none."""
    inventory = DeviceInventory()
    usage = DeviceUsage()
    gates = gates_of(release)
    for obj in objects:
        (inventory.slice_changed if obj['kind'] == 'ResourceSlice' else inventory.rule_changed)(None, obj)
    usage.count(taken, 1)
    search = DeviceSearch(inventory.on('n', {'zone': 'a'}), usage, gates, StepLimit(), StepLimit(looks))
    picks = search.run(requests_of(wanted, CLASSES.get))
    return None if picks is None else build_allocation(wanted, picks, 'n', gates, lambda: 'share')


def names(*given, **options):
    try:
        found = allocate(*given, **options)
    except AllocationError as e:
        return str(e)
    return found and ' '.join(result['device'] for result in found['devices']['results'])


def zone(name):
    return {'nodeSelectorTerms': [{'matchExpressions': [{'key': 'zone', 'operator': 'In', 'values': [name]}]}]}


def part(name, memory, **more):
    return device(name, {'consumesCounters': [{'counterSet': 'card', 'counters': {'m': {'value': memory}}}], **more})


FOUR = [device_slice(gpus(4))]
TWO_SLICES = {'resourceSliceCount': 2}
CARD = device_slice(
    [], name='card', pool=TWO_SLICES, sharedCounters=[{'name': 'card', 'counters': {'m': {'value': '4'}}}]
)
PARTS = [CARD, device_slice([part('whole', '4'), part('left', '2'), part('right', '2')], pool=TWO_SLICES)]
SHAREABLE = {'allowMultipleAllocations': True, 'capacity': {'m': {'value': '10'}}}
SHARED = [device_slice([device('s', SHAREABLE)])]
HOT = [device_slice([device(name, {'taints': [{'key': 'hot', 'effect': name}]}) for name in ('NoExecute', 'None')])]
SCATTERED = [
    device('far', {'nodeSelector': zone('b')}),
    device('x', {'nodeName': 'x'}),
    device('near', {'nodeName': 'n'}),
]
LATE = device_slice([device('late', {'bindingConditions': ['Attached']})], pool={'name': 'a'})


def some(amount):
    return device_request(capacity={'requests': {'m': amount}})


CASES = {
    'the first free one': (FOUR, claim('c', device_request()), [held('g0')], 'g1'),
    'too few': (FOUR, claim('c', device_request(count=4)), [held('g2')], None),
    'an administrator holds nothing': (FOUR, claim('c', device_request()), [held('g0', adminAccess=True)], 'g0'),
    'an administrator gets what is held': (
        FOUR,
        claim('c', *[device_request(adminAccess=True)] * 2),
        [held('g0')],
        'g0 g1',
    ),
    'all that match': (FOUR, claim('c', device_request('A.model == "b"', **ALL)), [held('g0')], 'g1 g3'),
    'all, but one is held': (FOUR, claim('c', device_request(**ALL)), [held('g3')], None),
    'all of none': (FOUR, claim('c', device_request('false', **ALL)), [], None),
    'all against a constraint': (
        FOUR,
        claim('c', device_request(**ALL), constraints=[same('numa')]),
        [],
        'claim default/c, request r0: cannot add device gpu.io/n/g2 because a claim constraint would not be satisfied',
    ),
    'distinct': (
        FOUR,
        claim('c', device_request(count=2), constraints=[{'distinctAttribute': 'gpu.io/numa'}]),
        [],
        'g0 g2',
    ),
    'more than a claim can list': (
        FOUR,
        claim('c', device_request(count=33)),
        [],
        'claim default/c: number of requested devices 33 exceeds the claim limit of 32',
    ),
    'a smaller alternative within the limit': (
        [device_slice(gpus(40))],
        claim('c', device_request('A.numa > 0', count=31), [device_request(count=2), device_request()]),
        [],
        ' '.join(f'g{i}' for i in (*range(2, 33), 0)),
    ),
    'an error that is never met': (
        [device_slice([*gpus(2), device('bare')])],
        claim('c', device_request('A.numa == 0', count=2)),
        [],
        'g0 g1',
    ),
    'the newest generation': (
        [*FOUR, device_slice([device('new')], name='z', pool={'generation': 2})],
        claim('c', device_request()),
        [],
        'new',
    ),
    'pools by name, late ones last': (
        [LATE, *FOUR, device_slice([device('m')], pool={'name': 'm'})],
        claim('c', device_request(count=6)),
        [],
        'm g0 g1 g2 g3 late',
    ),
    'another zone': ([device_slice(gpus(1), '', nodeSelector=zone('b'))], claim('c', device_request()), [], None),
    'nodes by device': (
        [device_slice(SCATTERED, '', perDeviceNodeSelection=True)],
        claim('c', device_request(**ALL)),
        [],
        'near',
    ),
    'parts of one card': (PARTS, claim('c', device_request(count=2)), [], 'left right'),
    'a held part blocks the whole': (PARTS, claim('c', device_request()), [held('left')], 'right'),
    'the held whole blocks its parts': (PARTS, claim('c', device_request()), [held('whole')], None),
    'shares use counters once': (
        [CARD, device_slice([part('s', '4', **SHAREABLE)], pool=TWO_SLICES)],
        claim('c', some('5'), some('5')),
        [],
        's s',
    ),
    'what is left of a capacity': (
        SHARED,
        claim('c', some('4')),
        [held('s', shareID='a', consumedCapacity={'m': '6'})] * 2,
        's',
    ),
    'more than is left': (
        SHARED,
        claim('c', some('2'), some('3')),
        [held('s', shareID='a', consumedCapacity={'m': '6'})],
        None,
    ),
    'a capacity that no device has': (FOUR, claim('c', some('1')), [], None),
    'a taint': (HOT, claim('c', device_request()), [], 'None'),
    'a toleration': (
        HOT,
        claim('c', device_request(tolerations=[{'key': 'hot', 'operator': 'Exists'}])),
        [],
        'NoExecute',
    ),
    'a taint rule': ([*FOUR, taint_rule(device='g0')], claim('c', device_request()), [], 'g1'),
    'one request too many': ([device_slice(gpus(31))], claim('c', *[device_request()] * 32), [], None),
    'one device too many for any group': (
        [device_slice([device(f'g{i}', numa=i // 16) for i in range(32)])],
        claim('c', device_request(count=17), constraints=[same('numa')]),
        [],
        None,
    ),
}


@pytest.mark.parametrize('case', CASES)
def test_a_claim_gets_the_devices_that_upstream_gives_it(case):
    *given, expected = CASES[case]
    assert names(*given) == expected


ERROR = 'claim default/c: selector #0%s: CEL runtime error: no such key: speed'


@pytest.mark.parametrize(
    ('objects', 'wanted', 'release', 'before', 'after'),
    [
        ([device_slice(gpus(1), pool=TWO_SLICES)], device_request(), 35, 'g0', None),
        (
            [device_slice(gpus(1), name=name, pool=TWO_SLICES) for name in 'ab'],
            device_request(),
            35,
            'pool n is invalid: duplicate device name g0',
            None,
        ),
        (
            FOUR,
            device_request('A.speed > 1', count=5),
            37,
            ERROR % '',
            ERROR % ' on device gpu.io/n/g0' + '. consider using CEL optional chaining (.? followed by orValue()) '
            'or guarding the check with has() for optional fields',
        ),
    ],
)
def test_a_faulty_pool_or_selector_has_the_effect_of_its_release(objects, wanted, release, before, after):
    assert [names(objects, claim('c', wanted), release=f'1.{n}') for n in (release - 1, release)] == [before, after]


def test_the_search_finds_the_first_solution_of_a_plain_enumeration():
    rng = random.Random(1)
    solved = 0
    for _ in range(300):
        devices = [device(f'g{i}', model=rng.choice('ab'), numa=rng.randrange(2)) for i in range(rng.randint(2, 6))]
        taken = [one['name'] for one in devices if rng.random() < 0.15]
        asked = [
            [(rng.choice(('a', 'b', '')), rng.randint(1, 2)) for _ in range(rng.randint(1, 2))]
            for _ in range(rng.randint(1, 3))
        ]
        bound = [i for i in range(len(asked)) if rng.random() < 0.5]
        ways = [
            [
                group
                for model, count in alternatives
                for group in combinations(
                    [d for d in devices if model in {'', d['attributes']['model']['string']}], count
                )
            ]
            for alternatives in asked
        ]
        solutions = (
            ' '.join(chosen)
            for groups in product(*ways)
            if len({*(chosen := [d['name'] for group in groups for d in group]), *taken}) == len(chosen) + len(taken)
            and len({d['attributes']['numa']['int'] for i in bound for d in groups[i]}) <= 1
        )
        requests = [
            [device_request(model and f'A.model == "{model}"', count=count) for model, count in each] for each in asked
        ]
        wanted = claim('c', *requests, constraints=[same('numa', *(f'r{i}' for i in bound))] if bound else [])
        expected = next(solutions, None)
        assert names([device_slice(devices)], wanted, [*map(held, taken)]) == expected
        solved += expected is not None
    assert 100 < solved < 250


def test_a_search_with_too_many_dead_ends_is_given_up():
    with pytest.raises(OutOfSteps):
        allocate(
            [device_slice(gpus(32))],
            claim('c', device_request(count=8), device_request(count=3), constraints=[same('numa', 'r1')]),
        )


def test_an_allocation_names_the_nodes_that_can_use_all_its_devices():
    def selector(more=None, **where):
        return allocate(
            [device_slice([device('a', more), device('b')], '', **where)], claim('c', device_request(count=2))
        ).get('nodeSelector')

    assert selector(allNodes=True) is None
    assert selector(nodeSelector=zone('a')) == zone('a')
    assert selector({'bindsToNode': True}, allNodes=True)['nodeSelectorTerms'][0]['matchFields'][0]['values'] == ['n']


@pytest.mark.parametrize(
    ('release', 'expected'),
    [
        ('1.36', [('class', ['r0', 'r1/b']), ('both', ['r0', 'r1']), ('both', ['r0', 'r1']), ('used', ['r1/b'])]),
        ('1.37', [('class', None), ('both', None), ('used', ['r1/b'])]),
    ],
)
def test_an_allocation_has_the_configuration_of_the_requests_that_were_served(release, expected):
    config = [opaque('both', 'r0', 'r1'), opaque('unused', 'r1/a'), opaque('used', 'r1/b')]
    wanted = claim(
        'c', device_request(of='tuned'), [device_request(count=9), device_request(of='tuned')], config=config
    )
    found = allocate(FOUR, wanted, release=release)['devices']['config']
    assert [(one['opaque']['parameters'], one.get('requests')) for one in found] == expected


RANGE = {'default': '2Gi', 'validRange': {'min': '1Gi', 'step': '1Gi', 'max': '4Gi'}}


@pytest.mark.parametrize(
    ('policy', 'asked', 'expected'),
    [
        ({}, None, '8Gi'), ({}, '3', '3'), (RANGE, None, '2Gi'), (RANGE, '1', '1Gi'), (RANGE, '2049Mi', '3Gi'),
        (RANGE, '4097Mi', None), ({'validValues': ['2', '8']}, '3', '8'), ({'validValues': ['2', '8']}, '9', None),
        ({'validRange': {'min': '100m', 'step': '250m'}}, '400m', '600m'),
    ],
)  # fmt: skip
def test_a_share_is_rounded_up_to_what_the_policy_allows(policy, asked, expected):
    shareable = {'capacity': {'m': {'value': '8Gi', 'requestPolicy': policy}}}
    assert consumption({'m': asked} if asked else {}, shareable, fractions=True) == (expected and {'m': expected})


def test_init_containers_borrow_the_extended_resources_of_later_containers():
    def container(name, count, **more):
        return {'name': name, 'resources': {'requests': {'cpu': '1', 'x.io/gpu': str(count)}}, **more}

    inits = [
        container('side', 1, restartPolicy='Always'),
        container('big', 5),
        container('mid', 3),
        container('low', 1),
    ]
    pod = {'metadata': {'name': 'p'}, 'spec': {'initContainers': inits, 'containers': [container('main', 2)]}}
    made, mappings = claim_for(pod, {'x.io/gpu': 'gpu'})
    counts = {request['name']: request['exactly']['count'] for request in made['spec']['devices']['requests']}
    assert counts == {'container-0-request-1': 1, 'container-1-request-1': 3, 'container-4-request-1': 2}
    assert (
        ' '.join(f'{one["containerName"]}:{one["requestName"][10]}' for one in mappings)
        == 'side:0 main:4 big:4 big:1 mid:4 mid:1 low:4'
    )


def test_the_newest_class_backs_an_extended_resource():
    classes = [device_class(name, extendedResourceName='x.io/gpu') for name in 'abc']
    for one, year in zip(classes, (2020, 2021, 2021), strict=True):
        one['metadata']['creationTimestamp'] = f'{year}-01-01T00:00:00Z'
    found = classes_by_resource(classes)
    assert (found['x.io/gpu'], found['deviceclass.resource.kubernetes.io/a']) == ('b', 'a')


@pytest.mark.parametrize(
    ('expression', 'release', 'is_allocated'),
    [
        ('dyn([1]).contains(dyn(1))', '1.37', False),
        ('math.abs(-1) == 1', '1.37', False),
        ('lists.range(710).sort() != []', '1.37', False),
        ('[1].includes(1)', '1.36', False),
        ('[1].includes(1)', '1.37', True),
    ],
)
def test_a_selector_is_evaluated_as_the_clusters_release_does(expression, release, is_allocated):
    found = names([device_slice(gpus(1))], claim('c', device_request(expression)), release=release)
    assert (found == 'g0') if is_allocated else ('CEL runtime error' in found)


@pytest.mark.parametrize(
    ('expression', 'is_advised'), [('{"a": true}.b', True), ('[true][1]', False), ('1 / 0 == 1', False)]
)
def test_optional_chaining_is_advised_only_for_a_missing_key(expression, is_advised):
    found = names([device_slice(gpus(1))], claim('c', device_request(expression)), release='1.37')
    assert 'CEL runtime error' in found
    assert ('optional chaining' in found) == is_advised
