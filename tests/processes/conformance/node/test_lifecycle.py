"""Upstream's conformance tests of the node: how pods start and end."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

import pytest

from kcore.meta.gvk import NODES, PODS
from tests.support.conformance.pods import World, ended, first
from tests.support.conformance.scenarios import together

conformance = pytest.mark.conformance


@conformance('[sig-node] Pods should get a host IP [NodeConformance] [Conformance]')
@together
async def test_a_running_pod_has_a_host_ip(world: World) -> None:
    await world.create('p', 'sleep', '1000')
    pod = await world.running('p')
    node = await world.client.get(NODES, pod['spec']['nodeName'])
    assert pod['status']['hostIP'] in {a['address'] for a in node['status']['addresses'] if a['type'] == 'InternalIP'}


BLACKBOX = '[sig-node] Container Runtime blackbox test on terminated container should report termination message '


@pytest.mark.parametrize(
    ('script', 'policy', 'phase', 'message'),
    [
        pytest.param(
            'printf from-log; exit 1',
            'FallbackToLogsOnError',
            'Failed',
            'from-log',
            marks=conformance(
                BLACKBOX
                + 'from log output if TerminationMessagePolicy FallbackToLogsOnError is set [NodeConformance] [Conformance]'
            ),
        ),
        pytest.param(
            'printf from-file > /dev/termination-log; echo from-log',
            'FallbackToLogsOnError',
            'Succeeded',
            'from-file',
            marks=[
                pytest.mark.needs('userns'),
                conformance(
                    BLACKBOX
                    + 'from file when pod succeeds and TerminationMessagePolicy FallbackToLogsOnError is set [NodeConformance] [Conformance]'
                ),
            ],
        ),
        pytest.param(
            'printf from-file > $KUBELING_TERMINATION_LOG',
            'File',
            'Succeeded',
            'from-file',
        ),
        pytest.param(
            'printf from-log',
            'FallbackToLogsOnError',
            'Succeeded',
            None,
            marks=conformance(
                BLACKBOX
                + 'as empty when pod succeeds and TerminationMessagePolicy FallbackToLogsOnError is set [NodeConformance] [Conformance]'
            ),
        ),
    ],
)
@together
async def test_a_container_reports_its_termination_message(
    world: World, script: str, policy: str, phase: str, message: str | None
) -> None:
    await world.create('p', 'sh', '-c', script, container={'terminationMessagePolicy': policy})
    assert ended(await world.phase('p', phase)).get('message') == message


@conformance(
    '[sig-node] Container Runtime blackbox test when starting a container that exits should run with the expected status [NodeConformance] [Conformance]'
)
@pytest.mark.parametrize(
    ('policy', 'phase', 'restarts'), [('Always', 'Running', 2), ('OnFailure', 'Succeeded', 1), ('Never', 'Failed', 0)]
)
@pytest.mark.needs('userns')
@together
async def test_restart_policies_lead_to_their_phases(world: World, policy: str, phase: str, restarts: int) -> None:
    mounts = {'volumeMounts': [{'name': 'v', 'mountPath': '/runs'}]}
    script = (  # the first run fails, the second succeeds, and the third goes on
        'n=$(cat /runs/n 2>/dev/null || echo 0); echo $((n+1)) > /runs/n; '
        'case $n in 0) exit 1;; 1) exit 0;; *) exec sleep 1000;; esac'
    )
    volumes = [{'name': 'v', 'emptyDir': {'medium': 'Memory'}}]
    await world.create('p', 'sh', '-c', script, container=mounts, volumes=volumes, restartPolicy=policy)
    pod = await world.until('p', lambda p: p['status'].get('phase') == phase and first(p)['restartCount'] >= restarts)
    if phase == 'Running':
        pod = await world.until('p', lambda p: first(p)['ready'])
    assert first(pod)['restartCount'] == restarts
    assert first(pod)['ready'] is (phase == 'Running')


@conformance(
    '[sig-node] Kubelet when scheduling a busybox command in a pod should print the output to logs [NodeConformance] [Conformance]'
)
@together
async def test_the_output_of_a_container_is_in_its_log(world: World) -> None:
    assert await world.output('p', 'echo', 'good morning') == 'good morning\n'


@conformance(
    '[sig-node] Kubelet when scheduling a busybox command that always fails in a pod should have an terminated reason [NodeConformance] [Conformance]'
)
@conformance(
    '[sig-node] Kubelet when scheduling a busybox command that always fails in a pod should be possible to delete [NodeConformance] [Conformance]'
)
@together
async def test_a_failing_pod_has_a_reason_and_can_be_deleted(world: World) -> None:
    await world.create('p', 'false')
    last = ended(await world.until('p', ended))
    assert (last['exitCode'], last['reason']) == (1, 'Error')
    await world.delete('p')


@conformance('[sig-node] Pods should be submitted and removed [NodeConformance] [Conformance]')
@together
async def test_a_pod_runs_and_is_deleted_with_its_grace_period(world: World) -> None:
    await world.create('p', 'sleep', '1000', terminationGracePeriodSeconds=30)
    await world.running('p')
    pod = await world.client.delete(PODS, 'p', world.namespace, grace_period_s=30)
    assert pod['metadata']['deletionGracePeriodSeconds'] == 30
    await world.gone('p')


@conformance('[sig-node] Pods should allow activeDeadlineSeconds to be updated [NodeConformance] [Conformance]')
@together
async def test_a_deadline_that_is_moved_closer_ends_the_pod(world: World) -> None:
    await world.create('p', 'sleep', '1000', activeDeadlineSeconds=1000)
    await world.running('p')
    await world.client.patch(PODS, 'p', {'spec': {'activeDeadlineSeconds': 1}}, world.namespace)
    assert (await world.phase('p', 'Failed'))['status']['reason'] == 'DeadlineExceeded'
