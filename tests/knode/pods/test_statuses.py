"""The API ends up with the pod status that this node reported, even when other writers change it."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from kclient.errors import ApiError
from kcore.env import Env
from kcore.metrics import render
from kcore.tasks import start_detached, stop
from kctl.testing import Cluster
from knode.pods.metrics import KubeletMetrics
from knode.pods.statuses import Statuses
from tests.testing import objects

READY = {'type': 'Ready', 'status': 'True', 'lastProbeTime': None}
STATUS = {
    'phase': 'Running',
    'reason': None,
    'conditions': [READY],
    'containerStatuses': [{'name': 'c', 'ready': True}],
}


def pod(revision: int, **status: Any) -> dict[str, Any]:
    meta = {'name': 'p', 'namespace': 'default', 'uid': 'u', 'resourceVersion': str(revision)}
    return {'metadata': meta, 'status': status}


def shown(**other: Any) -> dict[str, Any]:
    """STATUS as the API shows it."""
    return {'phase': 'Running', 'conditions': [{'type': 'Ready', 'status': 'True'}, {'type': 'x.io/mine'}],
            'containerStatuses': [{'name': 'c', 'ready': True}], 'qosClass': 'Burstable', **other}  # fmt: skip


class Api:
    """A fake API that accepts every patch. Each is a new revision, from 10 on."""

    def __init__(self) -> None:
        self.patches: list[dict[str, Any]] = []

    async def patch(self, resource: Any, name: str, patch: dict[str, Any], namespace: str, **more: Any) -> Any:
        self.patches.append(patch['status'])
        return pod(9 + len(self.patches))


async def test_the_delay_until_the_api_has_a_status_is_measured():
    metrics = KubeletMetrics()
    await report(Statuses(Api(), Env.real(seed=1), metrics))  # type: ignore[arg-type]
    assert 'kubelet_pod_status_sync_duration_seconds_count 1.0' in render(metrics.registry).decode()


async def report(statuses: Statuses) -> None:
    running = start_detached('statuses', statuses.run())
    statuses.push(pod(1), STATUS, finished=False)
    await statuses.sent({'u'})
    await stop(running)


async def written(*observed: dict[str, Any]) -> list[dict[str, Any]]:
    """The patches that are sent when the watch shows these pods after STATUS was stored as revision 10."""
    api = Api()
    statuses = Statuses(api, Env.real(seed=1), KubeletMetrics())  # type: ignore[arg-type]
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
    assert await written(found) == ([STATUS] if again else [])


async def test_an_empty_field_that_the_api_leaves_out_is_no_change():
    statuses = Statuses(Api(), Env.real(seed=1))  # type: ignore[arg-type]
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
    statuses = Statuses(api, Env.real(seed=1), KubeletMetrics())  # type: ignore[arg-type]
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
    statuses = Statuses(api, Env.real(seed=1), KubeletMetrics())
    running = start_detached('statuses', statuses.run())
    statuses.push(pod(1), STATUS, finished=True)
    await statuses.sent({'u'})
    await stop(running)
    api.delete.assert_awaited_once()


@pytest.fixture
async def reporting():
    """A pod of a node without an agent, and its statuses on their way to a real API server."""
    async with Cluster(nodes=0, controllers=(), time='real') as cluster, cluster.connect('test') as client:
        spec = objects.pod_spec(nodeName='elsewhere', automountServiceAccountToken=False)
        await cluster.apply(objects.obj('ServiceAccount', 'default'))
        [made] = await cluster.apply(objects.pod('p', spec))
        events = SimpleNamespace(event=Mock())
        statuses = Statuses(client, client.env, events=events)
        running = start_detached('statuses', statuses.run())

        async def send(**status):
            statuses.push(made, status, finished=False)
            await statuses.sent({made['metadata']['uid']})
            return (await cluster.get('pod/p'))['status']

        yield SimpleNamespace(cluster=cluster, send=send, event=events.event)
        await stop(running)


def placed(pod_ip: str, host_ip: str) -> dict[str, Any]:
    return {'podIP': pod_ip, 'podIPs': [{'ip': pod_ip}], 'hostIP': host_ip, 'hostIPs': [{'ip': host_ip}]}


async def test_new_addresses_replace_the_old_ones(reporting):
    await reporting.send(**placed('127.64.2.2', '10.0.0.1'))
    moved = placed('127.64.2.3', '10.0.0.2')
    assert (await reporting.send(**moved)).items() >= moved.items()


@pytest.mark.kubeling
async def test_a_refused_status_is_an_event_takes_the_pod_out_of_service_and_is_sent_again(reporting):
    await reporting.send(phase='Running', conditions=[READY])
    unready = [{'type': 'Ready', 'status': 'False'}]
    found = await reporting.send(phase='Running', conditions=unready, qosClass='Guaranteed')
    assert found['conditions'][0]['status'] == 'False'
    _, level, reason, message = reporting.event.call_args.args
    assert level == 'Warning'
    assert reason == 'FailedStatusUpdate'
    assert 'status.qosClass' in message
    await reporting.cluster.clock.advance(60)
    assert reporting.event.call_count > 1
