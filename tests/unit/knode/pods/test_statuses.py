"""The API ends up with the pod status that this node reported, even when other writers change it."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from kclient.errors import ApiError
from kcore.env import Env
from kcore.metrics import render
from kcore.tasks import start_detached, stop
from knode.pods.metrics import KubeletMetrics
from knode.pods.status import NOT_FOUND
from knode.pods.statuses import StatusQueue

READY = {'type': 'Ready', 'status': 'True', 'lastProbeTime': None}
STATUS = {
    'phase': 'Running',
    'reason': None,
    'conditions': [READY],
    'containerStatuses': [{'name': 'c', 'ready': True}],
}


def pod(revision: int, **status: Any) -> dict[str, Any]:
    meta = {'name': 'p', 'namespace': 'default', 'uid': 'u', 'resourceVersion': str(revision)}
    return {'metadata': meta, 'spec': {'nodeName': 'n'}, 'status': status}


def shown(**other: Any) -> dict[str, Any]:
    """STATUS as the API shows it."""
    return {
        'phase': 'Running',
        'conditions': [{'type': 'Ready', 'status': 'True'}, {'type': 'x.io/mine'}],
        'containerStatuses': [{'name': 'c', 'ready': True}],
        'qosClass': 'Burstable',
        **other,
    }


class Api:
    """A fake API that accepts every patch. Each is a new revision, from 10 on."""

    def __init__(self) -> None:
        self.patches: list[dict[str, Any]] = []

    async def patch(self, resource: Any, name: str, patch: dict[str, Any], namespace: str, **more: Any) -> Any:
        self.patches.append(patch['status'])
        return pod(9 + len(self.patches))


async def test_the_delay_until_the_api_has_a_status_is_measured():
    metrics = KubeletMetrics()
    await report(StatusQueue(Api(), Env.real(seed=1), metrics))  # type: ignore[arg-type]
    assert 'kubelet_pod_status_sync_duration_seconds_count 1.0' in render(metrics.registry).decode()


async def report(statuses: StatusQueue, status: dict[str, Any] = STATUS) -> None:
    running = start_detached('statuses', statuses.run())
    statuses.push(pod(1), status, finished=False)
    await statuses.sent({'u'})
    await stop(running)


async def written(*observed: dict[str, Any]) -> list[dict[str, Any]]:
    """The patches that are sent when the watch shows these pods after STATUS was stored as revision 10."""
    api = Api()
    statuses = StatusQueue(api, Env.real(seed=1), KubeletMetrics())  # type: ignore[arg-type]
    await report(statuses)
    running = start_detached('statuses', statuses.run())
    try:
        for p in observed:
            statuses.observe(None, p)
            await statuses.sent({'u'})
    finally:
        await stop(running)
    return api.patches[1:]


@pytest.mark.parametrize(
    ('found', 'again'),
    [
        (pod(10, **shown()), False),
        (pod(10, **shown(conditions=[{'type': 'Ready', 'status': 'False', 'reason': 'NodeNotReady'}])), True),
        (pod(11, **shown(phase='Pending')), True),
        (pod(11, **shown(containerStatuses=[])), True),
        (pod(11, **shown(containerStatuses=[{'name': 'c', 'ready': False}])), True),
        (pod(9, **shown(phase='Pending')), False),
        (pod(11, **shown(phase='Failed')), False),
    ],
    ids=['as it was told', 'unready', 'phase', 'no containers', 'container', 'older than what was told', 'ended'],
)
async def test_a_status_that_another_writer_has_changed_is_corrected(found, again):
    order = [{'type': 'x.io/mine'}, {'type': 'Ready'}]
    has_others = len(found['status']['conditions']) > 1
    patch = STATUS | {'$setElementOrder/conditions': order} if has_others else STATUS
    assert await written(found) == ([patch] if again else [])


async def test_an_empty_field_that_the_api_leaves_out_is_no_change():
    statuses = StatusQueue(Api(), Env.real(seed=1))  # type: ignore[arg-type]
    waiting = {'name': 'c', 'ready': False}
    sent = {'containerStatuses': [{**waiting, 'containerID': '', 'volumeMounts': []}]}
    statuses.resume(pod(1, containerStatuses=[waiting]), sent)
    assert not statuses._pending


async def test_a_condition_that_holds_no_more_is_taken_away_once_it_is_seen():
    pending = {'type': 'PodResizePending', 'status': 'True'}
    [patch] = await written(pod(10, **shown(conditions=[READY, pending])))
    assert patch['conditions'] == [READY, {'$patch': 'delete', 'type': 'PodResizePending'}]


async def test_a_watch_event_that_arrives_while_a_status_is_in_flight_is_not_lost():
    api = Api()
    statuses = StatusQueue(api, Env.real(seed=1), KubeletMetrics())  # type: ignore[arg-type]
    await report(statuses)
    statuses.push(pod(10), STATUS, finished=False)
    statuses.observe(None, pod(12, **shown(phase='Pending')))
    running = start_detached('statuses', statuses.run())
    try:
        await statuses.sent({'u'})
        await asyncio.sleep(0)
        await statuses.sent({'u'})
    finally:
        await stop(running)
    assert len(api.patches) == 3


async def test_a_finished_pod_is_deleted_although_its_last_status_is_refused():
    api = SimpleNamespace(patch=AsyncMock(side_effect=ApiError({'code': 422})), delete=AsyncMock())
    api.list = AsyncMock(return_value=SimpleNamespace(items=[pod(1)]))
    statuses = StatusQueue(api, Env.real(seed=1), KubeletMetrics())
    running = start_detached('statuses', statuses.run())
    statuses.push(pod(1), STATUS, finished=True)
    await statuses.sent({'u'})
    await stop(running)
    api.delete.assert_awaited_once()


async def test_the_last_exit_comes_before_the_terminal_phase_which_no_retry_takes_back():
    answers = [pod(10), pod(11), ApiError({'code': 504}), pod(12)]
    api = SimpleNamespace(patch=AsyncMock(side_effect=answers))
    statuses = StatusQueue(api, Env.real(seed=1))
    await report(statuses)
    exited = [{'name': 'c', 'state': {'terminated': {'exitCode': 0}}}]
    await report(statuses, STATUS | {'phase': 'Succeeded', 'containerStatuses': exited})
    _, *sent = (call.args[2]['status'] for call in api.patch.call_args_list)
    assert [status['phase'] for status in sent] == ['Running', 'Succeeded', 'Succeeded']
    assert sent[0]['containerStatuses'] == exited


RUNS = {'name': 'a', 'state': {'running': {}}}
ENDED = {'name': 'a', 'state': {'terminated': {'exitCode': 1}}}
WAITS = {'name': 'b', 'state': {'waiting': {}}}
NEVER_RAN = {'name': 'b', 'state': {'terminated': NOT_FOUND}}


@pytest.mark.parametrize(
    ('reason', 'before', 'final', 'interim'),
    [
        (None, [RUNS], [ENDED], [('Running', [ENDED])]),
        ('Evicted', [RUNS, WAITS], [ENDED, NEVER_RAN], [('Failed', [ENDED, WAITS])]),
        ('Evicted', [RUNS], [ENDED], []),
    ],
)
async def test_the_end_of_a_pod_is_reported_in_the_steps_of_a_kubelet(*, reason, before, final, interim):
    api = Api()
    statuses = StatusQueue(api, Env.real(seed=1), KubeletMetrics())  # type: ignore[arg-type]
    await report(statuses, STATUS | {'containerStatuses': before})
    await report(statuses, STATUS | {'phase': 'Failed', 'reason': reason, 'containerStatuses': final})
    assert [(patch['phase'], patch['containerStatuses']) for patch in api.patches[1:]] == [*interim, ('Failed', final)]


async def test_statuses_that_hang_delay_no_other_pods_status(monkeypatch):
    class Hanging(Api):
        async def patch(self, resource, name, *more, **named):
            if name != 'p':
                await asyncio.Event().wait()
            return await super().patch(resource, name, *more, **named)

    monkeypatch.setattr('kcore.crew.STALL_S', 0)
    api = Hanging()
    statuses = StatusQueue(api, Env.real(seed=1), KubeletMetrics())
    for name in 'abcdefghij':
        statuses.push(pod(1) | {'metadata': pod(1)['metadata'] | {'name': name, 'uid': name}}, STATUS, finished=False)
    await report(statuses)
    assert len(api.patches) == 1
