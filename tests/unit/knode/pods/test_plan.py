"""Tables of the actions that `decide_actions` plans for a pod."""

import pytest

from knode.pods.model import CloseSandbox, OpenSandbox, PodFailure, ProbeResults, Resize, Start, Stop, WaitingReason
from knode.pods.plan import backoff_ends_at, decide_actions, is_finished, next_backoff

NOW = 1_800_000_000.0


def names(decision):
    return [a.container['name'] for a in decision.actions if isinstance(a, Start)]


def test_a_new_pod_first_gets_a_sandbox(make_pod, make_view):
    assert decide_actions(make_view(make_pod(), sandbox='')).actions == (OpenSandbox(),)


def test_containers_start_together_once_there_is_a_sandbox(make_pod, make_view):
    pod = make_pod(containers=[{'name': 'a', 'image': 'x'}, {'name': 'b', 'image': 'x'}])
    assert names(decide_actions(make_view(pod))) == ['a', 'b']


@pytest.mark.parametrize(
    ('policy', 'code', 'again'),
    [
        ('Always', 0, True),
        ('Always', 1, True),
        ('OnFailure', 0, False),
        ('OnFailure', 1, True),
        ('Never', 0, False),
        ('Never', 1, False),
    ],
)
def test_the_restart_policy_decides_whether_ended_containers_restart(
    make_pod, make_view, make_record, *, policy, code, again
):
    view = make_view(make_pod(restartPolicy=policy), make_record(ended=code))
    assert bool(names(decide_actions(view))) is again
    assert is_finished(view) is not again


def test_the_pause_before_a_restart_doubles_up_to_five_minutes(make_record):
    pauses = []
    record = None
    for attempt in range(9):
        pause = next_backoff(record)
        pauses.append(pause)
        record = make_record(attempt=attempt, ended=1, backoff_s=pause)
    assert pauses == [0, 10, 20, 40, 80, 160, 300, 300, 300]


def test_a_run_of_ten_minutes_resets_the_back_off(make_record):
    record = make_record(ended=1, backoff_s=300.0, ran=600.0)
    assert backoff_ends_at(record) == 0.0
    assert next_backoff(record) == 10.0


def test_a_crashed_container_waits_for_its_back_off(make_pod, make_view, make_record):
    view = make_view(make_pod(), make_record(ended=1, backoff_s=20.0, age=5.0))
    decision = decide_actions(view)
    assert decision.actions == ()
    assert decision.wake_at == pytest.approx(NOW + 15.0)


def test_init_containers_run_one_after_another_before_the_others(make_pod, make_view, make_record):
    pod = make_pod(initContainers=[{'name': 'i1', 'image': 'x'}, {'name': 'i2', 'image': 'x'}])
    assert names(decide_actions(make_view(pod))) == ['i1']
    assert names(decide_actions(make_view(pod, make_record('i1')))) == []
    assert names(decide_actions(make_view(pod, make_record('i1', ended=0)))) == ['i2']
    assert names(decide_actions(make_view(pod, make_record('i1', ended=0), make_record('i2', ended=0)))) == ['c']


def test_a_failed_init_container_ends_a_pod_that_never_restarts(make_pod, make_view, make_record):
    pod = make_pod(initContainers=[{'name': 'i', 'image': 'x'}], restartPolicy='Never')
    view = make_view(pod, make_record('i', ended=1))
    assert is_finished(view)
    assert decide_actions(view).actions == (CloseSandbox(),)


def test_a_sidecar_delays_the_main_containers_only_until_it_has_started(make_pod, make_view, make_record):
    pod = make_pod(initContainers=[{'name': 's', 'image': 'busybox', 'restartPolicy': 'Always'}])
    assert names(decide_actions(make_view(pod))) == ['s']
    running = make_record('s')
    waiting = {running.id: ProbeResults(started=False, ready=False)}
    assert names(decide_actions(make_view(pod, running, probe_results=waiting))) == []
    assert names(decide_actions(make_view(pod, running))) == ['c']


def test_sidecars_are_stopped_after_the_main_containers(make_pod, make_view, make_record):
    pod = make_pod(initContainers=[{'name': 's', 'image': 'busybox', 'restartPolicy': 'Always'}])
    both = decide_actions(make_view(pod, make_record('s'), make_record('c'), grace_s=3.0))
    assert [(a.record.name, a.held) for a in both.actions] == [('c', False), ('s', True)]
    alone = decide_actions(make_view(pod, make_record('s'), make_record('c', ended=0), grace_s=3.0))
    assert [a.record.name for a in alone.actions] == ['s']


def test_a_lost_sandbox_is_opened_again_and_init_containers_run_again(make_pod, make_view, make_record):
    pod = make_pod(initContainers=[{'name': 'i', 'image': 'x'}])
    records = (make_record('i', ended=0), make_record('c', ended=137))
    assert decide_actions(make_view(pod, *records, sandbox='')).actions == (OpenSandbox(),)
    assert names(decide_actions(make_view(pod, *records, sandbox='new'))) == ['i']


def test_a_broken_sandbox_is_closed_once_its_containers_have_stopped_for_a_restart(make_pod, make_view, make_record):
    pod = make_pod(restartPolicy='OnFailure')
    (stop,) = decide_actions(make_view(pod, make_record(), is_broken=True)).actions
    assert (stop.grace_s, stop.facts) == (30.0, {'replaced': True})
    stopped = make_record(ended=0, facts=stop.facts)
    assert decide_actions(make_view(pod, stopped, is_broken=True)).actions == (CloseSandbox(),)
    assert decide_actions(make_view(pod, stopped, sandbox='')).actions == (OpenSandbox(),)


def test_a_deleted_pod_has_its_containers_stopped_and_its_sandbox_closed(make_pod, make_view, make_record):
    pod = make_pod()
    (stop,) = decide_actions(make_view(pod, make_record(), grace_s=7.0)).actions
    assert isinstance(stop, Stop)
    assert stop.grace_s == 7.0
    assert decide_actions(make_view(pod, make_record(ended=0), grace_s=7.0)).actions == (CloseSandbox(),)
    assert decide_actions(make_view(pod, make_record(ended=0), grace_s=7.0, sandbox='')).done


def test_a_failure_such_as_eviction_stops_the_containers_but_keeps_the_pod(make_pod, make_view, make_record):
    view = make_view(make_pod(), make_record(ended=0), failure=PodFailure('Evicted', 'x'), sandbox='')
    decision = decide_actions(view)
    assert decision.actions == ()
    assert not decision.done


def test_a_container_that_failed_its_probe_is_stopped(make_pod, make_view, make_record):
    record = make_record()
    (stop,) = decide_actions(
        make_view(make_pod(), record, probe_results={record.id: ProbeResults(restart_reason='why')})
    ).actions
    assert stop.message == 'why'


def test_a_container_whose_post_start_hook_has_failed_is_stopped_even_by_a_later_agent(
    make_pod, make_view, make_record
):
    record = make_record(facts={'post_start_error': 'exited with 9'})
    (stop,) = decide_actions(make_view(make_pod(), record)).actions
    assert (stop.record, stop.message, stop.prestop) == (record, 'FailedPostStartHook', True)


def test_a_container_whose_image_failed_waits_until_its_retry_time(make_pod, make_view):
    decision = decide_actions(make_view(make_pod(), waits={'c': WaitingReason('ErrImagePull', '', NOW + 3)}))
    assert decision.actions == ()
    assert decision.wake_at == NOW + 3


def test_a_changed_image_restarts_the_container(make_pod, make_view, make_record):
    pod = make_pod(containers=[{'name': 'c', 'image': 'busybox:2'}])
    (stop,) = decide_actions(make_view(pod, make_record())).actions
    assert 'definition changed' in stop.message


def test_containers_wait_for_the_post_start_hook_of_the_one_before(make_pod, make_view, make_record):
    hook = {'postStart': {'exec': {'command': ['true']}}}
    pod = make_pod(containers=[{'name': 'a', 'image': 'busybox', 'lifecycle': hook}, {'name': 'b', 'image': 'busybox'}])
    assert names(decide_actions(make_view(pod))) == ['a']
    first = make_record('a')
    assert names(decide_actions(make_view(pod, first, awaiting_post_start=frozenset({first.id})))) == []
    assert names(decide_actions(make_view(pod, first))) == ['b']
    assert names(decide_actions(make_view(pod, waits={'a': WaitingReason('ErrImagePull', '', NOW + 3)}))) == ['b'], (
        'a hook never begun'
    )


def test_ephemeral_containers_start_whatever_the_others_wait_for(make_pod, make_view, make_record):
    look = {'name': 'look', 'image': 'busybox'}
    pod = make_pod(initContainers=[{'name': 'i', 'image': 'x'}], ephemeralContainers=[look])
    assert names(decide_actions(make_view(pod))) == ['look', 'i']
    assert names(decide_actions(make_view(pod, make_record('i')))) == ['look']
    assert names(decide_actions(make_view(pod, make_record('i'), make_record('look', ended=1)))) == []


@pytest.mark.parametrize(
    ('policy', 'wanted', 'expected'),
    [
        ([], {'limits': {'memory': '64Mi'}}, []),
        ([], {'limits': {'memory': '96Mi'}}, [Resize]),
        ([{'resourceName': 'cpu', 'restartPolicy': 'RestartContainer'}], {'limits': {'memory': '96Mi'}}, [Resize]),
        ([{'resourceName': 'memory', 'restartPolicy': 'RestartContainer'}], {'limits': {'memory': '96Mi'}}, [Stop]),
        ([{'resourceName': 'cpu', 'restartPolicy': 'RestartContainer'}],
         {'limits': {'memory': '64Mi'}, 'requests': {'cpu': '1'}}, [Stop]),
    ],
)  # fmt: skip
def test_a_resized_container_gets_new_limits_or_is_restarted(
    make_pod, make_view, make_record, *, policy, wanted, expected
):
    pod = make_pod(containers=[{'name': 'c', 'image': 'busybox', 'resources': wanted, 'resizePolicy': policy}])
    actions = decide_actions(make_view(pod, make_record(facts={'resources': {'limits': {'memory': '64Mi'}}}))).actions
    assert [type(a) for a in actions] == expected
    assert all(a.message == 'Container c resize requires restart' for a in actions if isinstance(a, Stop))


@pytest.mark.parametrize(('policy', 'grace_s'), [('Always', 2), ('Never', 30)])
def test_a_probes_grace_period_does_not_hold_if_the_pod_ends(make_pod, make_view, make_record, *, policy, grace_s):
    container = {'name': 'c', 'image': 'busybox', 'livenessProbe': {'terminationGracePeriodSeconds': 2}}
    record = make_record()
    pod = make_pod(containers=[container], restartPolicy=policy)
    [stop] = decide_actions(
        make_view(pod, record, probe_results={record.id: ProbeResults(restart_reason='dead')})
    ).actions
    assert stop.grace_s == grace_s
