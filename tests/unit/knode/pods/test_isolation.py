"""Which namespaces a pod gets, what the node admits that it does not enforce, and whom its memory watchdog kills."""

import pytest

from kcore.contracts.gaps import Gap
from kcore.contracts.programs import POD_NETWORK_ANNOTATION
from knode.images.catalogue import stand_in
from knode.node.errors import ShimError
from knode.node.linux.userns import UserIdMode
from knode.pods.gaps import gaps_of
from knode.pods.isolation import wants_own_network
from knode.pods.watchdog import MemoryWatchdog
from knode.runtime.driver import Capabilities, Limits, Stats
from knode.runtime.facts import AttemptFacts

PROGRAM = [{'name': 'x', 'image': 'host:/bin/sh'}]


@pytest.mark.parametrize(
    ('default', 'annotation', 'spec', 'expected'),
    [
        ('auto', '', {}, True),
        ('auto', '', {'initContainers': PROGRAM}, False),
        ('auto', '', {'ephemeralContainers': PROGRAM}, True),
        ('auto', 'own', {'containers': PROGRAM}, True),
        ('auto', 'host', {}, False),
        ('own', '', {'containers': PROGRAM}, True),
        ('own', 'own', {'hostNetwork': True}, False),
        ('host', '', {}, False),
        ('host', 'auto', {}, True),
        ('private', '', {'hostNetwork': True, 'containers': PROGRAM}, True),
        ('private', 'host', {}, "no pod gets the machine's network"),
        ('auto', 'private', {}, 'must be "own", "host" or "auto"'),
    ],
)
def test_a_pods_annotation_comes_before_the_nodes_choice_of_network(make_pod, *, default, annotation, spec, expected):
    pod = make_pod(**spec)
    pod['metadata']['annotations'] = {POD_NETWORK_ANNOTATION: annotation} if annotation else {}
    if isinstance(expected, str):
        with pytest.raises(ShimError, match=expected):
            wants_own_network(pod, default, 'allow')
    else:
        assert wants_own_network(pod, default, 'allow') == expected


LIMITED = Limits(cpu_milli=1, memory_bytes=1)
IN_GROUPS = AttemptFacts(cgroups=['procs'])


@pytest.mark.parametrize(
    ('facts', 'limits', 'can', 'gaps'),
    [
        (AttemptFacts(), Limits(), {}, []),
        (AttemptFacts(), LIMITED, {'simulated': True}, [Gap.SIMULATED_PODS]),
        (
            AttemptFacts(image_id=stand_in('busybox').id, own_root=True),
            Limits(),
            {'ids': UserIdMode.SINGLE},
            [Gap.STAND_INS],
        ),
        (AttemptFacts(own_root=True), Limits(), {'ids': UserIdMode.SINGLE}, [Gap.FILE_PERMISSIONS]),
        (AttemptFacts(own_root=True, checks_permissions=True), Limits(), {'ids': UserIdMode.SINGLE}, []),
        (AttemptFacts(own_root=True), Limits(), {'ids': UserIdMode.RANGE}, []),
        (AttemptFacts(), Limits(), {'ids': UserIdMode.SINGLE}, []),
        (IN_GROUPS, LIMITED, {'controllers': ['cpu', 'memory']}, []),
        (IN_GROUPS, LIMITED, {'controllers': ['memory']}, [Gap.CPU_LIMITS]),
        (AttemptFacts(), LIMITED, {'controllers': ['cpu', 'memory']}, [Gap.CPU_LIMITS, Gap.MEMORY_LIMITS]),
    ],
)
def test_a_container_has_a_gap_for_each_thing_that_it_needs_and_the_node_lacks(*, facts, limits, can, gaps):
    assert [*gaps_of(facts, limits, Capabilities(**can))] == gaps


@pytest.mark.parametrize(
    ('limited', 'unshared', 'controllers', 'cgroups', 'is_killed'),
    [
        ('container', 101, [], [], True),
        ('pod', 101, [], [], True),
        ('', 101, [], [], False),
        ('container', 100, [], [], False),
        ('container', 101, ['memory'], ['procs'], False),
        ('container', 101, ['cpu'], ['procs'], True),
        ('container', 101, ['memory'], [], True),
    ],
)
async def test_the_watchdog_kills_a_container_over_a_limit_that_the_kernel_does_not_enforce(
    env, make_pod, make_state, make_record, *, limited, unshared, controllers, cgroups, is_killed
):
    async def kill(handle, container_id, reason):
        killed.append((container_id, reason))

    killed = []
    sizes = {limited: {'limits': {'memory': '100'}}}
    pod = make_pod(containers=[{'name': 'c', 'resources': sizes.get('container')}], resources=sizes.get('pod'))
    state = make_state(
        pod,
        make_record(attempt=1, facts={'cgroups': cgroups}),
        make_record(ended=0),
        can=Capabilities(controllers=controllers),
        stats=lambda handle: {'c1': Stats(0, 500, 5)},
        memory_bytes=lambda handle, container_id: unshared,
        kill=kill,
    )
    await MemoryWatchdog(env, lambda: [state]).look()
    assert killed == ([('c1', 'OOMKilled')] if is_killed else [])
