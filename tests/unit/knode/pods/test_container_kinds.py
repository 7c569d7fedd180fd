"""Each kind of container, together with each probe and restart policy, as Kubernetes' documentation describes them."""

import asyncio

import pytest

from kcore.meta.objects import condition_is
from knode.pods.model import ProbeResults
from knode.pods.plan import decide_actions
from tests.support.rig import VirtualNode

POLICIES = 'Always', 'OnFailure', 'Never'
PROBE = {'exec': {'command': ['check']}, 'periodSeconds': 5, 'failureThreshold': 2}


@pytest.fixture
def node(tmp_path):
    return VirtualNode(tmp_path)


def create(node, kind, policy, script, **fields):
    """Create a pod with the container `it`, which is of this kind, and after it the main container `app`."""
    it = {'name': 'it', 'image': 'busybox', **fields} | ({'restartPolicy': 'Always'} if kind == 'sidecar' else {})
    app = {'name': 'app', 'image': 'busybox'}
    spec = {'containers': [it, app]} if kind == 'main' else {'initContainers': [it], 'containers': [app]}
    node.create('p', script, restartPolicy=policy, **spec)


def run(node, *arguments, **fields):
    async def minute():
        create(node, *arguments, **fields)
        await asyncio.sleep(60)

    node.run(minute)


def shown(node, name):
    status = node.status('p')
    return next(
        c for c in (*status.get('initContainerStatuses', ()), *status['containerStatuses']) if c['name'] == name
    )


def has_run(node, name):
    return bool(shown(node, name).get('containerID'))


@pytest.mark.parametrize('policy', POLICIES)
@pytest.mark.parametrize('probe', ['readinessProbe', 'livenessProbe', 'startupProbe'])
@pytest.mark.parametrize('kind', ['main', 'sidecar'])
def test_a_failing_probe_has_the_effects_of_its_kind(node, kind, probe, policy):
    is_killed = probe != 'readinessProbe'
    run(node, kind, policy, {'live.it' if is_killed else 'ready.it': 'false'}, **{probe: PROBE})
    assert bool(node.heard('p', 'Killing')) == is_killed
    assert (shown(node, 'it')['restartCount'] > 0) == (is_killed and (kind == 'sidecar' or policy != 'Never'))
    assert has_run(node, 'app') == ((kind, probe) != ('sidecar', 'startupProbe'))
    assert shown(node, 'app')['restartCount'] == 0
    assert any(condition_is({'status': status}, 'Ready') for *_, status in node.told) == (probe == 'livenessProbe')


@pytest.mark.parametrize(
    ('kind', 'policy', 'code', 'restarts', 'phase'),
    [
        ('init', 'Always', 0, False, 'Running'),
        ('init', 'Always', 1, True, 'Pending'),
        ('init', 'OnFailure', 0, False, 'Succeeded'),
        ('init', 'OnFailure', 1, True, 'Pending'),
        ('sidecar', 'Always', 0, True, 'Running'),
        ('sidecar', 'OnFailure', 0, True, 'Succeeded'),
        ('sidecar', 'Never', 0, True, 'Succeeded'),
        ('sidecar', 'Never', 1, True, 'Succeeded'),
    ],
)
def test_an_exit_beside_a_main_container_that_succeeds_leads_to_this_phase(
    node, *, kind, policy, code, restarts, phase
):
    run(node, kind, policy, {'run-for.it': '5', 'exit-code.it': str(code), 'run-for.app': '20'})
    assert (shown(node, 'it')['restartCount'] > 0, node.status('p')['phase']) == (restarts, phase)


@pytest.mark.parametrize('kind', ['main', 'sidecar'])
def test_a_container_stays_started_and_ready_when_its_agent_restarts(node, kind):
    late = PROBE | {'initialDelaySeconds': 10}

    async def script():
        create(node, kind, 'Always', {}, startupProbe=late, readinessProbe=late)
        await asyncio.sleep(60)
        async with node.agent_away():
            node.told.clear()
        node.listed.set()
        await asyncio.sleep(60)

    node.run(script)
    assert {condition_is({'status': status}, 'Ready') for *_, status in node.told} == {True}


def first_seen(node, is_so):
    """For each run of the container `it`, the second of its first status for which `is_so` holds."""
    seconds = {}
    for at, _, status in node.told:
        for c in (*status.get('initContainerStatuses', ()), *status['containerStatuses']):
            if c['name'] == 'it' and is_so(c):
                seconds.setdefault(c['restartCount'], at)
    return list(seconds.values())


@pytest.mark.parametrize(('probe', 'field'), [('startupProbe', 'started'), ('readinessProbe', 'ready')])
@pytest.mark.parametrize('kind', ['main', 'sidecar'])
def test_a_restarted_container_must_pass_its_probe_again_after_the_initial_delay(node, kind, probe, field):
    run(node, kind, 'Always', {'run-for.it': '25'}, **{probe: PROBE | {'initialDelaySeconds': 15}})
    running = first_seen(node, lambda c: 'running' in c['state'])
    passed = first_seen(node, lambda c: c[field])
    assert [end - start for start, end in zip(running, passed, strict=True)] == pytest.approx([15, 15], abs=1.5)


@pytest.mark.parametrize('probe', ['livenessProbe', 'startupProbe'])
@pytest.mark.parametrize('kind', ['main', 'sidecar'])
def test_the_failures_of_a_probe_are_counted_anew_after_a_restart(node, kind, probe):
    patient = PROBE | {'initialDelaySeconds': 12, 'periodSeconds': 10, 'failureThreshold': 3}
    run(node, kind, 'Always', {'run-for.it': '25', 'live.it': 'false'}, **{probe: patient})
    assert len(node.heard('p', 'Unhealthy')) == 4
    assert node.heard('p', 'Killing') == []


@pytest.mark.parametrize(
    ('hook_s', 'stop_s', 'grace_s', 'total_s'),
    [
        (0, 5, 30, 5),
        (0, 500, 30, 30),
        (10, 5, 30, 15),
        (25, 500, 30, 30),
        # The signal gets two seconds, however little the hook has left.
        (29, 500, 30, 31),
        (500, 500, 30, 32),
        (500, 1, 30, 31),
        (0, 500, 1, 2),
    ],
)
@pytest.mark.parametrize('cause', ['deletion', 'livenessProbe'])
@pytest.mark.parametrize('kind', ['main', 'sidecar'])
def test_the_prestop_hook_and_the_signal_share_one_grace_period(node, *, kind, cause, hook_s, stop_s, grace_s, total_s):
    fields = {'lifecycle': {'preStop': {'sleep': {'seconds': hook_s}}}} if hook_s else {}
    if cause == 'livenessProbe':
        fields[cause] = PROBE | {'terminationGracePeriodSeconds': grace_s}

    async def script():
        create(node, kind, 'Always', {'stop-for.it': str(stop_s), 'live.it': 'false'}, **fields)
        await asyncio.sleep(5)
        if cause == 'deletion':
            node.delete('p', grace_s)
        await asyncio.sleep(40)

    node.run(script)
    began, *_ = node.heard('p', 'Killing')[0]
    ended = first_seen(node, lambda c: 'terminated' in c['state'] or c['restartCount'])[0]
    assert ended - began == pytest.approx(total_s, abs=0.5)


@pytest.mark.parametrize('is_in_backoff', [False, True], ids=['has not started', 'is in back-off'])
@pytest.mark.parametrize(
    ('exits', 'sandbox', 'starts'),
    [
        ({}, 's', []),
        ({'debugger': 0}, 's', []),
        ({'init': 1}, 's', ['init']),
        ({'init': 0}, 's', ['second']),
        ({'init': 0, 'second': 1, 'c': 1}, 's', ['second', 'c']),
        ({'init': 0, 'second': 1, 'c': 1}, 'an earlier one', []),
    ],
)
def test_a_sidecar_holds_up_the_later_containers_only_until_one_of_them_has_run_in_this_sandbox(
    make_pod, make_view, make_record, *, is_in_backoff, exits, sandbox, starts
):
    first, second = ({'name': name, 'image': 'busybox', 'restartPolicy': 'Always'} for name in ('first', 'second'))
    pod = make_pod(initContainers=[first, {'name': 'init', 'image': 'busybox'}, second])
    if 'debugger' in exits:
        pod['spec']['ephemeralContainers'] = [{'name': 'debugger', 'image': 'busybox'}]
    troubled = make_record('first', ended=1, backoff_s=60.0) if is_in_backoff else make_record('first')
    later = [make_record(name, ended=code, facts={'sandbox': sandbox}) for name, code in exits.items()]
    view = make_view(pod, troubled, *later, probe_results={troubled.id: ProbeResults(started=False, ready=False)})
    assert [action.container['name'] for action in decide_actions(view).actions] == starts
