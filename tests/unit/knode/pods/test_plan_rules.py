"""The kubelet's rules for when a container starts, when it is stopped, and with which grace period.

Source: pkg/kubelet/kuberuntime/kuberuntime_manager.go (computePodActions, doBackOff), kuberuntime_container.go
(computeInitContainerActions, setTerminationGracePeriod), kuberuntime_termination_order.go.

A container's name gives its kind by its first letter: init, sidecar, ephemeral, or else main. `runs` has the last
attempt of each container that has one.
"""

import pytest

from knode.pods.model import SPEC_FIELD_OF_KIND, PodFailure, ProbeResults, Start, Stop, WaitingReason
from knode.pods.plan import decide_actions, is_in_crash_loop_backoff, would_repeat_init
from knode.pods.restarts import RESTARTING_ALL
from knode.runtime.facts import NOTICE_S
from tests.support.knode.fixtures import NOW
from tests.support.rules import rules

KINDS = {'i': 'init', 's': 'sidecar', 'e': 'ephemeral'}
RUNS = {'ran': 60}
NEVER_BEGAN = {'ran': NOW}
DONE = {'ended': 0}
CRASHED = {'ended': 1}
BACKS_OFF = {'ended': 1, 'backoff_s': 20.0, 'age': 5.0}
NEVER = {'restartPolicy': 'Never'}
ON_FAILURE = {'restartPolicy': 'OnFailure'}
HOOK = {'lifecycle': {'postStart': {'exec': {}}}}
RESTART_ON_42 = {'restartPolicyRules': [{'action': 'Restart', 'exitCodes': {'operator': 'In', 'values': [42]}}]}
RESTART_ALL_ON_42 = {
    'restartPolicyRules': [RESTART_ON_42['restartPolicyRules'][0] | {'action': 'RestartAllContainers'}]
}
SMALL = {'limits': {'memory': '64Mi'}}
LARGE = {'resources': {'limits': {'memory': '96Mi'}}}


def having(run, **facts):
    return run | {'facts': facts}


@pytest.fixture
def view(make_pod, make_record, make_view):
    """A builder of views. `given` has fields of the pod's spec, of containers by their names, and of the `view`."""

    def make(names, runs, given):
        spec = {key: value for key, value in given.items() if key not in (*names.split(), 'view')}
        for name in names.split():
            kind = KINDS.get(name[0], 'main')
            own = {'restartPolicy': 'Always'} if kind == 'sidecar' else {}
            container = {'name': name, 'image': 'busybox', **own, **given.get(name, {})}
            spec.setdefault(SPEC_FIELD_OF_KIND[kind], []).append(container)
        records = [
            make_record(name, **having(run, kind=KINDS.get(name[0], 'main'), **run.get('facts', {})))
            for name, run in runs.items()
        ]
        return make_view(make_pod(**spec), *records, **given.get('view', {}))

    return make


def seen(**fields):
    return {'view': fields}


STARTING = seen(probe_results={'s0': ProbeResults(started=False)})
NEW_SANDBOX = seen(sandbox='new')
SECOND_ROUND = seen(round=1)


@rules('names runs given started', {
    'main containers start together': ('a b', {}, {}, 'a b'),
    'a postStart hook holds up the next': ('a b', {}, {'a': HOOK}, 'a'),
    'until it is done': ('a b', {'a': RUNS}, seen(awaiting_post_start={'a0'}), ''),
    'a main container that backs off holds up none': ('a b', {'a': BACKS_OFF}, {'a': HOOK}, 'b'),
    'nor does its startup probe': ('a b', {'a': RUNS}, seen(probe_results={'a0': ProbeResults(started=False)}), 'b'),
    'an init container runs alone': ('i i2 a', {'i': RUNS}, {}, ''),
    'its success starts the next': ('i i2 a', {'i': DONE}, {}, 'i2'),
    'its failure is tried again': ('i a', {'i': CRASHED}, {}, 'i'),
    'its back-off holds up the rest': ('i a', {'i': BACKS_OFF}, {}, ''),
    'it does not run again for a restart': ('i a', {'a': CRASHED}, {}, 'a'),
    'it runs again in a new sandbox': ('i a', {'i': DONE, 'a': CRASHED}, NEW_SANDBOX, 'i'),
    'and when all containers restart': ('i a', {'i': DONE, 'a': CRASHED}, SECOND_ROUND, 'i'),
    'a sidecar starts alone': ('s a', {}, {}, 's'),
    'its startup probe holds up the next': ('s a', {'s': RUNS}, STARTING, ''),
    'so does its back-off': ('s a', {'s': BACKS_OFF}, {}, ''),
    'it restarts whatever the policy of the pod': ('s a', {'s': DONE, 'a': RUNS}, NEVER, 's'),
    'once the pod is past it, its probe holds up none': ('s a', {'s': RUNS, 'a': CRASHED}, STARTING, 'a'),
    'nor does its back-off': ('s i a', {'s': BACKS_OFF, 'i': DONE}, {}, 'a'),
    'an ephemeral container does not take the pod past it': ('s a e', {'s': RUNS, 'e': RUNS}, STARTING, ''),
    'an ephemeral container waits for none': ('i a e', {'i': RUNS}, {}, 'e'),
    'it starts once': ('a e e2', {'e': RUNS}, {}, 'e2 a'),
    'an attempt that never began is no start': ('a e', {'a': RUNS, 'e': NEVER_BEGAN}, {}, 'e'),
    'an ephemeral container never restarts': ('a e', {'a': RUNS, 'e': CRASHED}, {}, ''),
    'a container that is done lets the others restart': ('a b', {'a': DONE, 'b': CRASHED}, ON_FAILURE, 'b'),
    'none starts in a pod that has failed': ('a', {}, seen(failure=PodFailure('Evicted', '')), ''),
})  # fmt: skip
def test_containers_start_in_the_order_of_their_kinds(view, *, names, runs, given, started):
    actions = decide_actions(view(names, runs, given)).actions
    assert ' '.join(action.container['name'] for action in actions if isinstance(action, Start)) == started


def crashed(backoff_s, age, **more):
    return {'ended': 1, 'backoff_s': backoff_s, 'age': age, **more}


def pulling(seconds):
    return seen(waits={'a': WaitingReason('ErrImagePull', '', NOW + seconds)})


@rules('run given next_backoff_s wake_s', {
    'the first restart is immediate': (crashed(0, 0), {}, 10, None),
    'a later one waits': (crashed(20, 5), {}, None, 15),
    'at the end of the back-off it starts, and the back-off doubles': (crashed(20, 20), {}, 40, None),
    'it doubles up to five minutes': (crashed(160, 160), {}, 300, None),
    'five minutes are waited in full': (crashed(300, 1), {}, None, 299),
    'the node may have a lower limit': (crashed(20, 20), seen(backoff_cap_s=30.0), 30, None),
    'a run of ten minutes resets it': (crashed(300, 0, ran=600), {}, 10, None),
    'a shorter run does not': (crashed(300, 5, ran=599), {}, None, 295),
    'a resize resets it': (having(crashed(20, 5), resources=SMALL), {'a': LARGE}, 0, None),
    'so does a restart of all containers': (crashed(20, 5), SECOND_ROUND, 0, None),
    'a failed pull may take longer': (crashed(20, 5), pulling(40), None, 40),
    'it does not shorten the back-off': (crashed(20, 5), pulling(3), None, 15),
    'the status shows the exit for a second': (crashed(20, 0.25), {}, None, 0.75),
    'a clock that was set back by a second changes nothing': (crashed(300, -1), {}, None, 2),
    'one that was set back further ends the back-off': (crashed(300, -2), {}, 300, None),
})  # fmt: skip
def test_a_crashed_container_restarts_after_its_back_off(view, *, run, given, next_backoff_s, wake_s):
    decision = decide_actions(view('a', {'a': run}, given))
    expected = [] if next_backoff_s is None else [(1, next_backoff_s)]
    assert [(start.attempt, start.backoff_s) for start in decision.actions] == expected
    assert decision.wake_at == (wake_s and pytest.approx(NOW + wake_s, abs=0.001))


@rules('runs earliest_s latest_s', {
    'a first start is not delayed': ({}, None, None),
    'nor is the first restart': ({'a': crashed(0, 0)}, None, None),
    'a later one comes with the retry after its back-off': ({'a': crashed(10, 10)}, 1, 6),
})  # fmt: skip
def test_at_the_pace_of_a_kubelet_a_restart_waits_for_a_retry(view, runs, earliest_s, latest_s):
    decision = decide_actions(view('a', runs, seen(is_paced=True)))
    if earliest_s is None:
        assert [start.container['name'] for start in decision.actions] == ['a']
    else:
        assert NOW + earliest_s <= decision.wake_at <= NOW + latest_s


@rules('run shown', {
    'a second after the exit': (crashed(10, 1), True),
    'not before': (crashed(10, 0.5), False),
    'until the next attempt': (crashed(10, 99), True),
    'not without a back-off': (crashed(0, 5), False),
    'not after a run of ten minutes': (crashed(10, 5, ran=600), False),
})  # fmt: skip
def test_the_status_says_crash_loop_back_off(make_record, run, shown):
    assert is_in_crash_loop_backoff(make_record(**run), NOW) is shown


def test_a_pod_is_looked_at_again_when_a_new_container_counts_as_running(view):
    assert decide_actions(view('a', {'a': {'ran': 0}}, {})).wake_at == NOW + NOTICE_S


def failing(name, *, started=True):
    return seen(probe_results={f'{name}0': ProbeResults(started=started, restart_reason='probe')})


def resized(policy):
    return LARGE | {'resizePolicy': [{'resourceName': 'memory', 'restartPolicy': policy}]}


GRACE = {'terminationGracePeriodSeconds': 7}
PROBES = {'livenessProbe': {'terminationGracePeriodSeconds': 2}, 'startupProbe': {'terminationGracePeriodSeconds': 3}}
NEW_IMAGE = {'image': 'busybox:2'}
CHANGED = 'Container a definition changed, will be restarted'


@rules('names runs given stops', {
    'a healthy container runs on': ('a', {'a': RUNS}, {}, []),
    'a failed probe stops it for a restart': ('a', {'a': RUNS}, failing('a') | ON_FAILURE, [('probe', 7, True)]),
    'its rules have no say in that':
        ('a', {'a': RUNS}, failing('a') | {'a': ON_FAILURE | RESTART_ON_42}, [('probe', 7, True)]),
    'nor has one that restarts all containers':
        ('a', {'a': RUNS}, failing('a') | {'a': ON_FAILURE | RESTART_ALL_ON_42}, [('probe', 7, True)]),
    'with Never, that rule sees the exit code':
        ('a b', {'a': RUNS, 'b': RUNS}, failing('a') | {'a': NEVER | RESTART_ALL_ON_42}, [('probe', 7, False)]),
    'the liveness probe may have its own grace period':
        ('a', {'a': RUNS}, failing('a') | {'a': PROBES}, [('probe', 2, True)]),
    'so may the startup probe': ('a', {'a': RUNS}, failing('a', started=False) | {'a': PROBES}, [('probe', 3, True)]),
    'with Never it is stopped for good':
        ('a b', {'a': RUNS, 'b': RUNS}, failing('a') | NEVER | {'a': PROBES}, [('probe', 2, False)]),
    'the last main container takes the pod along, with the grace period of the pod':
        ('s a', {'s': RUNS, 'a': RUNS}, failing('a') | NEVER | {'a': PROBES}, [('probe', 7, False)]),
    'a sidecar restarts by its own policy':
        ('s a', {'s': RUNS, 'a': RUNS}, failing('s') | NEVER | {'s': PROBES}, [('probe', 2, False)]),
    'a container is stopped once': ('a', {'a': RUNS | {'stopping': True}}, failing('a'), []),
    'a failed postStart hook stops it':
        ('a', {'a': having(RUNS, post_start_error='x')}, {}, [('FailedPostStartHook', 7, False)]),
    'a new image restarts it, whatever the policy': ('a', {'a': RUNS}, NEVER | {'a': NEW_IMAGE}, [(CHANGED, 7, True)]),
    'that comes before a failed probe':
        ('a', {'a': RUNS}, failing('a') | NEVER | {'a': NEW_IMAGE}, [(CHANGED, 7, True)]),
    'a new image restarts a sidecar':
        ('s a', {'s': RUNS, 'a': RUNS}, {'s': NEW_IMAGE}, [('Init container s definition changed', 7, True)]),
    'it does not interrupt an init container': ('i a', {'i': RUNS}, {'i': NEW_IMAGE}, []),
    'an ended container needs no stop': ('a', {'a': BACKS_OFF}, {'a': NEW_IMAGE}, []),
    'an ephemeral container is never stopped':
        ('a e', {'a': RUNS, 'e': having(RUNS, post_start_error='x')}, {'e': NEW_IMAGE}, []),
    'a resize may ask for a restart, whatever the policy':
        ('a', {'a': having(RUNS, resources=SMALL)}, ON_FAILURE | {'a': resized('RestartContainer')},
         [('Container a resize requires restart', 7, True)]),
    'or for none': ('a', {'a': having(RUNS, resources=SMALL)}, {'a': resized('NotRequired')}, []),
})  # fmt: skip
def test_a_running_container_is_stopped_for_a_probe_a_hook_or_a_change(view, *, names, runs, given, stops):
    """A stop has its message, its grace period, and whether a restart follows whatever the exit code."""
    actions = decide_actions(view(names, runs, GRACE | given)).actions
    assert [(each.message, each.grace_s, each.replaces) for each in actions if isinstance(each, Stop)] == stops


DELETED = seen(grace_s=3.0)
ALL_RUN = dict.fromkeys(('s', 's2', 'a', 'b'), RUNS)


@rules('runs given signalled held grace_s', {
    'main containers get the signal together, and sidecars wait': (ALL_RUN, DELETED, 'a b', 's2 s', 3),
    'sidecars follow one by one, the last first': (ALL_RUN | {'a': DONE, 'b': DONE}, DELETED, 's2', 's', 3),
    'they also wait for a container that the spec lacks': ({'s': RUNS, 'x': RUNS}, DELETED, 'x', 's', 3),
    'a finished pod stops them with its own grace period': (ALL_RUN | {'a': DONE, 'b': DONE}, NEVER, 's2', 's', 7),
    'so does a pod that is past its deadline': ({'a': RUNS}, seen(failure=PodFailure('Late', '')), 'a', '', 7),
    'an eviction has its grace period': ({'a': RUNS}, seen(failure=PodFailure('Evicted', '', 1.0)), 'a', '', 1),
})  # fmt: skip
def test_a_pod_ends_in_the_reverse_order_of_its_start(view, *, runs, given, signalled, held, grace_s):
    stops = decide_actions(view('s s2 a b', runs, GRACE | given)).actions
    assert [stop.record.name for stop in stops if not stop.held] == signalled.split()
    assert [stop.record.name for stop in stops if stop.held] == held.split()
    assert {(stop.grace_s, stop.prestop, stop.replaces) for stop in stops} == {(grace_s, True, False)}


def test_a_restart_of_all_containers_kills_those_of_the_earlier_round_without_hooks(view):
    runs = {'a': RUNS, 'b': having(RUNS, round=1), 'e': RUNS}
    decision = decide_actions(view('a b e', runs, seen(round=1, paused_until=NOW + 1)))
    (stop,) = decision.actions
    assert (stop.record.name, stop.grace_s, stop.prestop, stop.reason) == ('a', 0, False, RESTARTING_ALL)
    assert decision.wake_at == NOW + 1


def test_a_pod_gets_no_sandbox_while_all_its_containers_wait(view):
    assert decide_actions(view('a', {'a': BACKS_OFF}, seen(sandbox=''))).actions == ()


LOST = NEVER | NEW_SANDBOX


@rules('names runs given repeats', {
    'an init container has run in the lost sandbox': ('i a', {'i': DONE}, LOST, True),
    'it has run in the present one': ('i a', {'i': DONE}, NEVER, False),
    'it has not run': ('i a', {}, LOST, False),
    'only a sidecar has': ('s a', {'s': DONE}, LOST, False),
    'it may restart by a rule': ('i a', {'i': DONE}, LOST | {'i': RESTART_ON_42}, False),
    'a main container may restart': ('i a', {'i': DONE}, LOST | {'a': ON_FAILURE}, False),
    'all containers are restarting': ('i a', {'i': DONE}, NEVER | seen(sandbox='new', round=1), False),
    'a main container runs in the present sandbox': ('i a', {'i': DONE, 'a': having(RUNS, sandbox='new')}, LOST, False),
    'the pod has finished': ('i a', {'i': DONE, 'a': DONE}, LOST, False),
})  # fmt: skip
def test_a_pod_that_never_restarts_does_not_repeat_its_init_containers(view, *, names, runs, given, repeats):
    assert would_repeat_init(view(names, runs, given)) is repeats
