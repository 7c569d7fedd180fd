"""A container's own restart policy and rules, and the restart of all containers of a pod."""

import asyncio
from dataclasses import replace

import pytest

from kcore.features.gates import gates_of
from knode.pods.model import Start, Stop
from knode.pods.phase import phase
from knode.pods.plan import decide_actions
from knode.pods.restarts import RESTARTING_ALL, with_restart_round
from tests.support.rig import VirtualNode

ALL = 'RestartAllContainers'


def container(name='c', policy='', *rules):
    """rules: (action, operator, exit codes)."""
    listed = [{'action': a, 'exitCodes': {'operator': operator, 'values': codes}} for a, operator, codes in rules]
    return {'name': name, 'image': 'busybox', 'restartPolicy': policy, 'restartPolicyRules': listed}


def started(view):
    return [action.container['name'] for action in decide_actions(view).actions if isinstance(action, Start)]


@pytest.mark.parametrize(
    ('of_pod', 'own', 'code', 'ends_as'),
    [
        ('Always', container('c', 'Never'), 1, 'Failed'),
        ('Always', container('c', 'OnFailure'), 0, 'Succeeded'),
        ('Never', container('c', 'OnFailure'), 1, 'Running'),
        ('Never', container('c', 'Always'), 0, 'Running'),
        ('Never', container('c', 'Never', ('Restart', 'In', [42])), 42, 'Running'),
        ('Always', container('c', 'Never', ('Restart', 'In', [42])), 1, 'Failed'),
        ('Never', container('c', 'Never', ('Restart', 'NotIn', [0, 1])), 2, 'Running'),
        ('Never', container('c', 'Never', ('Restart', 'NotIn', [0, 1])), 0, 'Succeeded'),
        ('Never', container('c', 'Never', ('Restart', 'In', [3]), (ALL, 'NotIn', [0])), 3, 'Running'),
    ],
)
def test_a_containers_rules_and_policy_come_before_those_of_its_pod(
    make_pod, make_view, make_record, *, of_pod, own, code, ends_as
):
    view = with_restart_round(make_view(make_pod(restartPolicy=of_pod, containers=[own]), make_record(ended=code)))
    assert (phase(view), started(view), view.round) == (ends_as, ['c'] if ends_as == 'Running' else [], 0)


@pytest.mark.parametrize(
    ('of_pod', 'own', 'code', 'ends_as', 'starts'),
    [
        ('Always', container('i', 'Never'), 1, 'Failed', []),
        ('Never', container('i', 'OnFailure'), 1, 'Pending', ['i']),
        ('Never', container('i', 'Never', ('Restart', 'In', [0, 42])), 42, 'Pending', ['i']),
        ('Never', container('i', 'Never', ('Restart', 'In', [0, 42])), 0, 'Pending', ['c']),
    ],
)
def test_an_init_container_follows_its_own_policy(
    make_pod, make_view, make_record, *, of_pod, own, code, ends_as, starts
):
    view = make_view(make_pod(restartPolicy=of_pod, initContainers=[own]), make_record('i', ended=code))
    assert (phase(view), started(view)) == (ends_as, starts)


def test_the_records_alone_tell_a_new_agent_how_far_a_restart_of_all_containers_has_come(
    make_pod, make_view, make_record
):
    mains = [container('a', 'Never', (ALL, 'In', [42])), container('done'), container('b')]
    pod = make_pod(restartPolicy='Never', initContainers=[container('i')], containers=mains)
    first = [make_record('i', ended=0), make_record('a', ended=42, age=60, backoff_s=300), make_record('done', ended=1)]

    def after(*records):
        return with_restart_round(make_view(pod, *first, *records))

    [stop] = decide_actions(after(make_record('b'))).actions
    assert stop == Stop(make_record('b'), 0.0, 'killing', prestop=False, reason=RESTARTING_ALL)
    first.append(make_record('b', ended=137))
    assert (phase(after()), started(after())) == ('Running', ['i'])
    again = make_record('i', 1, facts={'round': 1})
    assert (phase(after(again)), started(after(again))) == ('Pending', [])
    first.append(make_record('i', 1, ended=0, facts={'round': 1}))
    assert started(after()) == ['a', 'done', 'b']
    assert started(after(make_record('a', 1, facts={'round': 1}))) == ['done', 'b']


def test_an_ephemeral_container_outlives_a_restart_of_all_containers(make_pod, make_view, make_record):
    mains = [container('a', 'Never', (ALL, 'In', [42])), container('b')]
    pod = make_pod(restartPolicy='Never', containers=mains, ephemeralContainers=[container('debug')])
    first = [make_record('a', ended=42, age=60), make_record('debug', facts={'kind': 'ephemeral'})]
    [stop] = decide_actions(with_restart_round(make_view(pod, *first, make_record('b')))).actions
    assert stop.record.name == 'b'
    assert started(with_restart_round(make_view(pod, *first, make_record('b', ended=137)))) == ['a', 'b']


def run(tmp_path, seconds, notes, *, gates=(), **spec):
    node = VirtualNode(tmp_path, gates=gates_of(*gates))

    async def script():
        node.create('p', notes, **spec)
        await asyncio.sleep(seconds)

    node.run(script)
    return node


def condition(status, kind):
    return next((c['status'], c['reason']) for c in status['conditions'] if c['type'] == kind)


def test_a_sidecars_exit_restarts_all_containers_in_the_same_sandbox(tmp_path):
    inits = [container('i'), container('watcher', 'Always', (ALL, 'In', [88]))]
    notes = {'run-for.i': '2', 'run-for.watcher': '20', 'exit-code.watcher': '88', 'stop-for': '60'}
    hook = {'lifecycle': {'preStop': {'sleep': {'seconds': 9}}}}
    node = run(tmp_path, 30, notes, restartPolicy='Never', initContainers=inits, containers=[container() | hook])
    steps = [(at, s['phase'], condition(s, 'AllContainersRestarting')) for at, _, s in node.told if at > 3]
    assert list(dict.fromkeys(steps)) == [
        (22, 'Running', ('True', 'RestartAllContainersStarted')),
        (24, 'Running', ('False', None)),
        (24, 'Pending', ('False', None)),
        (26, 'Running', ('False', None)),
    ]
    status = node.status('p')
    shown = [*status['initContainerStatuses'], *status['containerStatuses']]
    ends = [(s['restartCount'], s['lastState']['terminated']['reason']) for s in shown]
    assert ends == [(1, 'Completed'), (1, 'Error'), (1, RESTARTING_ALL)]
    assert len({s['podIP'] for *_, s in node.told}) == 1
    assert {condition(s, 'Initialized') for at, _, s in node.told if at > 3} == {('True', None)}


def test_the_end_of_a_finished_pods_sidecar_restarts_nothing(tmp_path):
    sidecar = container('s', 'Always', (ALL, 'NotIn', [0]))
    node = run(tmp_path, 60, {'run-for.c': '5'}, restartPolicy='Never', initContainers=[sidecar])
    status = node.status('p')
    assert (status['phase'], status['containerStatuses'][0]['restartCount']) == ('Succeeded', 0)
    assert condition(status, 'AllContainersRestarting') == ('False', 'PodCompleted')


def test_a_pod_whose_containers_exit_at_once_is_restarted_once_a_second(tmp_path):
    node = run(tmp_path, 10.5, {'run-for': '0'}, containers=[container('c', 'Never', (ALL, 'In', [0]))])
    assert node.status('p')['containerStatuses'][0]['restartCount'] == 10


@pytest.mark.parametrize(('release', 'starts'), [('1.34', [0, 1, 12]), ('1.35', [0, 1, 6, 11, 16])])
def test_the_longest_back_off_is_a_setting(tmp_path, release, starts):
    node = VirtualNode(tmp_path, gates=gates_of(release))
    node.manager._host = replace(node.host, max_restart_period_s=4.0)

    async def script():
        node.create('p', {'run-for': '1'})
        await asyncio.sleep(20)

    node.run(script)
    assert [round(at) for at, *_ in node.heard('p', 'Started')] == starts
