"""Phases and statuses as the API shows them."""

from dataclasses import replace

import pytest

from knode.pods.model import PodFailure, ProbeResults, WaitingReason
from knode.pods.phase import phase
from knode.pods.status import PodPlacement, pod_status, qos_class

PLACE = PodPlacement(('127.64.0.2',), ('127.0.0.1',), '2026-01-01T00:00:00Z', {})


@pytest.mark.parametrize(
    ('policy', 'states', 'expected'),
    [
        ('Always', (None, None), 'Pending'),
        ('Always', ('run', None), 'Pending'),
        ('Always', ('run', 'run'), 'Running'),
        ('Always', (0, 0), 'Running'),
        ('Always', (1, 'run'), 'Running'),
        ('OnFailure', (0, 0), 'Succeeded'),
        ('OnFailure', (0, 1), 'Running'),
        ('Never', (0, 0), 'Succeeded'),
        ('Never', (0, 1), 'Failed'),
        ('Never', (0, 'run'), 'Running'),
    ],
)
def test_the_phase_follows_from_policy_and_states(make_pod, make_view, make_record, *, policy, states, expected):
    pod = make_pod(restartPolicy=policy, containers=[{'name': n, 'image': 'x'} for n in 'ab'])
    records = [
        make_record(n) if s == 'run' else make_record(n, ended=s)
        for n, s in zip('ab', states, strict=True)
        if s is not None
    ]
    assert phase(make_view(pod, *records)) == expected


@pytest.mark.parametrize(('code', 'expected'), [(0, 'Succeeded'), (3, 'Failed')])
def test_a_pod_has_not_ended_as_long_as_a_sidecar_runs(make_pod, make_view, make_record, *, code, expected):
    sidecar = {'name': 's', 'image': 'x', 'restartPolicy': 'Always'}
    pod = make_pod(restartPolicy='Never', initContainers=[sidecar, {'name': 'i', 'image': 'x'}])
    ended = [make_record('i', ended=0), make_record(ended=code)]
    assert phase(make_view(pod, make_record('s'), *ended)) == 'Running'
    assert phase(make_view(pod, make_record('s', ended=143), *ended)) == expected
    assert phase(make_view(pod, make_record('s'), make_record('i', ended=1))) == 'Pending'
    assert phase(make_view(pod, make_record('s', ended=143), make_record('i', ended=1))) == 'Failed'


def test_a_failure_makes_the_pod_failed_with_its_reason(make_pod, make_view, make_record):
    view = make_view(make_pod(), make_record(ended=0), failure=PodFailure('DeadlineExceeded', 'too long'))
    got = pod_status(view, PLACE)
    assert (got['phase'], got['reason'], got['message']) == ('Failed', 'DeadlineExceeded', 'too long')


def condition(got, kind):
    return next(c for c in got['conditions'] if c['type'] == kind)


def test_a_running_pod_is_ready_and_has_its_addresses(make_pod, make_view, make_record):
    got = pod_status(make_view(make_pod(), make_record()), PLACE)
    assert condition(got, 'Ready')['status'] == 'True'
    assert got['podIPs'] == [{'ip': '127.64.0.2'}]
    assert got['containerStatuses'][0]['state'] == {'running': {'startedAt': '2027-01-15T07:59:59Z'}}


def test_an_unready_container_is_named(make_pod, make_view, make_record):
    record = make_record()
    got = pod_status(make_view(make_pod(), record, probe_results={record.id: ProbeResults(ready=False)}), PLACE)
    assert condition(got, 'Ready')['message'] == 'containers with unready status: [c]'
    assert condition(got, 'Ready')['reason'] == 'ContainersNotReady'


def test_a_crashing_container_shows_back_off_and_its_last_state(make_pod, make_view, make_record):
    got = pod_status(make_view(make_pod(), make_record(attempt=3, ended=2, backoff_s=40.0, age=1.0)), PLACE)
    c = got['containerStatuses'][0]
    assert c['state'] == {
        'waiting': {
            'reason': 'CrashLoopBackOff',
            'message': 'back-off 40s restarting failed container=c pod=p_default(u1)',
        }
    }
    assert c['lastState']['terminated']['exitCode'] == 2
    assert c['restartCount'] == 3


@pytest.mark.parametrize(
    ('age', 'waits', 'shown'),
    [
        (0.5, {}, 'Error'),
        (41.0, {}, 'CrashLoopBackOff'),
        (41.0, {'c': WaitingReason('ContainerCreating')}, 'CrashLoopBackOff'),
        (41.0, {'c': WaitingReason('ErrImagePull')}, 'ErrImagePull'),
    ],
)
def test_a_container_shows_its_exit_first_and_then_the_back_off_until_the_next_start(
    make_pod, make_view, make_record, *, age, waits, shown
):
    got = pod_status(
        make_view(make_pod(), make_record(attempt=3, ended=2, backoff_s=40.0, age=age), waits=waits), PLACE
    )
    [state] = got['containerStatuses'][0]['state'].values()
    assert state['reason'] == shown


def test_a_pod_with_init_containers_is_initializing_while_its_images_are_pulled(make_pod, make_view):
    pulling = dict.fromkeys('ic', WaitingReason('ContainerCreating'))
    got = pod_status(make_view(make_pod(initContainers=[{'name': 'i', 'image': 'x'}]), waits=pulling), PLACE)
    for c in (*got['initContainerStatuses'], *got['containerStatuses']):
        assert c['state'] == {'waiting': {'reason': 'PodInitializing'}}


@pytest.mark.parametrize(
    ('given', 'reason', 'message'),
    [
        ({'ran': 0.0, 'reason': 'StartError', 'message': 'no such file'}, 'RunContainerError', 'no such file'),
        ({'facts': {'post_start_error': 'exited with 9'}}, 'PostStartHookError', 'exited with 9'),
    ],
)
def test_a_container_that_could_not_be_started_says_why_until_it_is_started_again(
    make_pod, make_view, make_record, *, given, reason, message
):
    fields = {k: given.pop(k) for k in ('reason', 'message') if k in given}
    first = replace(make_record(ended=128, **given), **fields)
    c = pod_status(make_view(make_pod(), first), PLACE)['containerStatuses'][0]
    assert c['state'] == {'waiting': {'reason': reason, 'message': message}}
    assert c['lastState']['terminated']['exitCode'] == 128
    second = replace(make_record(attempt=1, ended=128, backoff_s=10.0, age=1.0, **given), **fields)
    c = pod_status(make_view(make_pod(), first, second), PLACE)['containerStatuses'][0]
    assert c['state']['waiting']['reason'] == 'CrashLoopBackOff'
    never = pod_status(make_view(make_pod(restartPolicy='Never'), first), PLACE)
    assert never['containerStatuses'][0]['state']['terminated']['exitCode'] == 128


def test_a_container_whose_post_start_hook_has_not_passed_is_not_shown_before_it_has_ended(
    make_pod, make_view, make_record
):
    running = make_record()
    ended = make_record(ended=143)
    shown = [
        pod_status(make_view(make_pod(), r, awaiting_post_start=frozenset({r.id})), PLACE)['containerStatuses'][0][
            'state'
        ]
        for r in (running, ended)
    ]
    assert [list(s) for s in shown] == [['waiting'], ['terminated']]


def test_a_missing_image_shows_why_it_waits(make_pod, make_view):
    got = pod_status(make_view(make_pod(), waits={'c': WaitingReason('ImagePullBackOff', 'text')}), PLACE)
    assert got['containerStatuses'][0]['state'] == {'waiting': {'reason': 'ImagePullBackOff', 'message': 'text'}}
    assert got['phase'] == 'Pending'


def test_transition_times_stay_while_a_condition_stays(make_pod, make_view, make_record):
    first = pod_status(make_view(make_pod(), make_record()), PLACE)
    later = PodPlacement(PLACE.pod_ips, PLACE.host_ips, PLACE.start_time, {}, first)
    assert (
        pod_status(make_view(make_pod(), make_record(), now=1_900_000_000.0), later)['conditions']
        == first['conditions']
    )


def test_a_condition_that_becomes_true_again_loses_its_old_reason(make_pod, make_view, make_record):
    waiting = pod_status(make_view(make_pod()), PLACE)
    assert condition(waiting, 'Ready')['reason'] == 'ContainersNotReady'
    pod = make_pod() | {'status': waiting}
    ready = pod_status(make_view(pod, make_record()), PLACE)
    told = {c['type']: c for c in waiting['conditions']}
    merged = {c['type']: {k: v for k, v in (told[c['type']] | c).items() if v is not None} for c in ready['conditions']}
    assert merged['Ready']['status'] == 'True'
    assert not {'reason', 'message'} & merged['Ready'].keys()


def test_conditions_of_other_writers_are_shown_but_not_reported(make_pod, make_view, make_record, make_state):
    pod = make_pod() | {'status': {'conditions': [{'type': 'example.com/gate', 'status': 'True'}]}}
    state = make_state(pod)
    state.reported = pod_status(make_view(pod, make_record()), PLACE)
    assert 'example.com/gate' not in [c['type'] for c in state.reported['conditions']]
    assert state.status['conditions'] == [*pod['status']['conditions'], *state.reported['conditions']]


def test_an_unmet_readiness_gate_holds_the_pod_back(make_pod, make_view, make_record):
    pod = make_pod(readinessGates=[{'conditionType': 'example.com/gate'}])
    ready = condition(pod_status(make_view(pod, make_record()), PLACE), 'Ready')
    assert (ready['status'], ready['reason']) == ('False', 'ReadinessGatesNotReady')
    assert ready['message'] == 'corresponding condition of pod readiness gate "example.com/gate" does not exist.'
    pod |= {'status': {'conditions': [{'type': 'example.com/gate', 'status': 'Unknown'}]}}
    ready = condition(pod_status(make_view(pod, make_record()), PLACE), 'Ready')
    assert ready['message'] == 'the status of pod readiness gate "example.com/gate" is not "True", but Unknown'


def test_a_sidecar_in_its_back_off_is_terminated_once_the_pod_has_finished(make_pod, make_view, make_record):
    pod = make_pod(restartPolicy='Never', initContainers=[{'name': 's', 'image': 'x', 'restartPolicy': 'Always'}])

    def state_beside(main):
        view = make_view(pod, make_record('s', 1, ended=7, backoff_s=10.0, age=5.0), main)
        return pod_status(view, PLACE)['initContainerStatuses'][0]['state']

    assert state_beside(make_record())['waiting']['reason'] == 'CrashLoopBackOff'
    assert state_beside(make_record(ended=0))['terminated']['exitCode'] == 7


def test_an_unready_sidecar_holds_the_pod_back(make_pod, make_view, make_record):
    side = make_record('side')
    init = make_record('init', ended=0)
    inits = [{'name': 'side', 'image': 'x', 'restartPolicy': 'Always'}, {'name': 'init', 'image': 'x'}]
    view = make_view(
        make_pod(initContainers=inits), side, init, make_record(), probe_results={side.id: ProbeResults(ready=False)}
    )
    got = pod_status(view, PLACE)
    assert condition(got, 'ContainersReady')['message'] == 'containers with unready status: [side]'
    assert condition(got, 'Ready')['status'] == 'False'
    assert condition(got, 'Initialized')['status'] == 'True'


@pytest.mark.parametrize(
    ('resources', 'expected'),
    [
        ({}, 'BestEffort'),
        ({'requests': {'cpu': '1'}}, 'Burstable'),
        ({'limits': {'cpu': '1', 'memory': '1Gi'}}, 'Guaranteed'),
        ({'limits': {'cpu': '1', 'memory': '1Gi'}, 'requests': {'cpu': '500m'}}, 'Burstable'),
    ],
)
def test_quality_of_service_follows_requests_and_limits(resources, expected):
    assert qos_class({'containers': [{'name': 'c', 'resources': resources}]}) == expected


def test_a_pod_with_a_failure_becomes_unready_and_fails_when_nothing_runs(make_pod, make_view, make_record):
    failure = PodFailure('Terminated', 'over', disruption='TerminationByKubelet')
    held = pod_status(make_view(make_pod(), make_record(), failure=failure), PLACE)
    assert (held['phase'], held['reason'], condition(held, 'Ready')['status']) == ('Running', None, 'False')
    gone = pod_status(make_view(make_pod(), make_record(ended=0), failure=failure), PLACE)
    assert (gone['phase'], gone['reason']) == ('Failed', 'Terminated')


def test_a_crashed_container_of_a_failed_pod_does_not_wait_for_a_restart(make_pod, make_view, make_record):
    crashed = make_record(attempt=3, ended=2, backoff_s=40.0, age=1.0)
    got = pod_status(make_view(make_pod(), crashed, failure=PodFailure('DeadlineExceeded', 'too long')), PLACE)
    state = got['containerStatuses'][0]['state']
    assert (list(state), state['terminated']['exitCode']) == (['terminated'], 2)


def test_the_last_reported_status_wins_over_a_lagging_copy_in_the_api(make_pod, make_view, make_record):
    failure = PodFailure('Terminated', 'over', disruption='TerminationByKubelet')
    record = make_record(ended=0)
    first = pod_status(make_view(make_pod(), record, failure=failure), PLACE)
    told = pod_status(make_view(make_pod(), record, failure=failure, now=1_800_000_100.0), PLACE)
    assert told != first
    place = PodPlacement(PLACE.pod_ips, PLACE.host_ips, PLACE.start_time, {}, told)
    lagging = make_pod() | {'status': first}
    assert (
        pod_status(make_view(lagging, record, failure=failure, now=1_800_000_200.0), place)['conditions']
        == told['conditions']
    )


def test_a_container_status_shows_its_mounts_resources_and_user(make_pod, make_view, make_record):
    mounts = [
        {'name': 'a', 'mountPath': '/a'},
        {'name': 'b', 'mountPath': '/b', 'readOnly': True},
        {'name': 'c', 'mountPath': '/c', 'readOnly': True, 'recursiveReadOnly': 'IfPossible'},
    ]
    resources = {'requests': {'cpu': '1'}, 'limits': {'memory': '1Gi'}}
    pod = make_pod(containers=[{'name': 'c', 'image': 'x', 'volumeMounts': mounts, 'resources': resources}])
    waiting = pod_status(make_view(pod), PLACE)['containerStatuses'][0]
    assert waiting['volumeMounts'] == [
        mounts[0],
        {**mounts[1], 'recursiveReadOnly': 'Disabled'},
        {**mounts[2], 'recursiveReadOnly': 'Disabled'},
    ]
    assert not {'resources', 'allocatedResources', 'user'} & waiting.keys()
    user = {'uid': 1, 'gid': 2, 'supplementalGroups': [2, 3]}
    got = pod_status(make_view(pod, make_record(facts={'mounts': 3, 'user': user})), PLACE)['containerStatuses'][0]
    assert got['volumeMounts'][2]['recursiveReadOnly'] == 'Enabled'
    assert (got['resources'], got['allocatedResources']) == (resources, {'cpu': '1'})
    assert got['user'] == {'linux': user}


def test_the_status_of_a_refused_pod_lists_no_containers(make_pod, make_view):
    failure = PodFailure('OutOfcpu', 'Pod was rejected: full', refused=True)
    got = pod_status(
        make_view(make_pod(initContainers=[{'name': 'i', 'image': 'x'}]), sandbox='', failure=failure), PLACE
    )
    assert (got['phase'], got['reason']) == ('Failed', 'OutOfcpu')
    assert not {'containerStatuses', 'initContainerStatuses'} & got.keys()


def test_a_never_started_container_of_a_failed_pod_counts_as_failed_if_its_turn_had_come(
    make_pod, make_view, make_record
):
    def state(*records, **spec):
        view = make_view(make_pod(**spec), *records, sandbox='', failure=PodFailure('Evicted', 'low'))
        return pod_status(view, PLACE)['containerStatuses'][0]['state']

    assert state()['terminated']['reason'] == 'ContainerStatusUnknown'
    inits = [{'name': 'i', 'image': 'x'}]
    assert state(initContainers=inits) == {'waiting': {'reason': 'PodInitializing'}}
    assert state(make_record('i', ended=0), initContainers=inits)['terminated']['exitCode'] == 137


def test_a_container_that_will_be_replaced_is_not_reported_as_terminated(make_pod, make_record, make_view):
    view = make_view(make_pod(restartPolicy='Never'), make_record(ended=0, facts={'replaced': True}))
    got = pod_status(view, PLACE)
    assert (got['phase'], [*got['containerStatuses'][0]['state']]) == ('Running', ['waiting'])


@pytest.mark.parametrize('ready', [True, False])
def test_a_new_image_changes_no_status_unless_the_restart_takes_long(make_pod, make_record, make_view, ready):
    running = make_record()
    changed = make_pod(containers=[{'name': 'c', 'image': 'new'}])
    before = pod_status(make_view(make_pod(), running, probe_results={running.id: ProbeResults(ready=ready)}), PLACE)
    stopped = make_record(ended=143, facts={'replaced': True})
    place = replace(PLACE, reported=before)
    assert pod_status(make_view(changed, stopped), place) == before
    [late] = pod_status(make_view(changed, stopped, now=stopped.finished_s + 1), place)['containerStatuses']
    assert ([*late['state']], late['ready']) == (['waiting'], False)


@pytest.mark.parametrize(('policy', 'shown'), [('OnFailure', 'terminated'), ('Always', 'running')])
def test_an_init_container_that_runs_again_has_a_state_that_the_api_takes(
    make_pod, make_record, make_view, policy, shown
):
    pod = make_pod(restartPolicy=policy, initContainers=[{'name': 'i', 'image': 'x'}])
    first = make_record('i', ended=0)
    pod['status'] = pod_status(make_view(pod, first), PLACE)
    assert [*pod_status(make_view(pod, first, make_record('i', 1)), PLACE)['initContainerStatuses'][0]['state']] == [
        shown
    ]


SIDECAR = {'restartPolicy': 'Always'}


@pytest.mark.parametrize(
    ('init', 'record', 'is_ready', 'main_ends'),
    [
        ({}, {'ended': 0}, True, True),
        ({}, {'ended': 1}, False, False),
        ({}, {'ended': 0, 'stopping': True}, True, False),
        (SIDECAR, {'ended': 0, 'stopping': True}, False, True),
        (SIDECAR, {'ended': 1}, False, False),
        (SIDECAR | {'startupProbe': {}}, {'ended': 0, 'stopping': True}, False, False),
        (SIDECAR | {'startupProbe': {}}, {'ended': 0, 'stopping': True, 'facts': {'started': True}}, False, True),
    ],
)
def test_a_main_container_that_never_ran_is_shown_as_terminated_only_if_its_deleted_pod_had_initialized(
    make_pod, make_view, make_record, *, init, record, is_ready, main_ends
):
    pod = make_pod(initContainers=[{'name': 'i', 'image': 'x', **init}])
    shown = pod_status(make_view(pod, make_record('i', **record), grace_s=1.0), PLACE)
    assert shown['initContainerStatuses'][0]['ready'] == is_ready
    assert [*shown['containerStatuses'][0]['state']] == ['terminated' if main_ends else 'waiting']
    assert 'AllContainersRestarting' not in [condition['type'] for condition in shown['conditions']]
