"""Pod statuses on the real API: new addresses, a refused status, and a late one."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from structlog.testing import capture_logs

from kclient.errors import ApiError, Conflict
from kcore.meta.gvk import PODS
from kcore.tasks import start_detached, stop
from knode.pods.statuses import StatusQueue
from kubeling.testing import Cluster
from tests.support.testing import objects

READY = {'type': 'Ready', 'status': 'True', 'lastProbeTime': None}


@pytest.fixture
async def reporting():
    """A pod of a node without an agent, and its statuses on their way to a real API server."""
    async with Cluster(nodes=0, controllers=(), time='real') as cluster, cluster.connect('test') as client:
        spec = objects.pod_spec(nodeName='elsewhere', automountServiceAccountToken=False)
        await cluster.apply(objects.obj('ServiceAccount', 'default'))
        [made] = await cluster.apply(objects.pod('p', spec))
        events = SimpleNamespace(event=Mock())
        statuses = StatusQueue(client, client.env, events=events)
        running = start_detached('statuses', statuses.run())

        async def send(**status):
            statuses.push(made, status, finished=False)
            await statuses.sent({made['metadata']['uid']})
            return (await cluster.get('pod/p'))['status']

        yield SimpleNamespace(cluster=cluster, client=client, send=send, statuses=statuses, event=events.event)
        await stop(running)


def placed(pod_ip: str, host_ip: str) -> dict[str, Any]:
    return {'podIP': pod_ip, 'podIPs': [{'ip': pod_ip}], 'hostIP': host_ip, 'hostIPs': [{'ip': host_ip}]}


async def test_new_addresses_replace_the_old_ones(reporting):
    await reporting.send(**placed('127.64.2.2', '10.0.0.1'))
    moved = placed('127.64.2.3', '10.0.0.2')
    assert (await reporting.send(**moved)).items() >= moved.items()


async def test_a_status_that_a_hanging_server_stores_late_cannot_replace_a_newer_one(reporting, monkeypatch):
    patch = reporting.client.patch
    held = []

    async def hang_once(*arguments, **options):
        if not held:
            held.append(lambda: patch(*arguments, **options))
            raise ApiError({'code': 504})
        return await patch(*arguments, **options)

    await reporting.send(phase='Running')
    monkeypatch.setattr(reporting.client, 'patch', hang_once)
    await reporting.send(phase='Succeeded')  # the status before this terminal one is held
    with pytest.raises(Conflict):
        await held[0]()
    assert (await reporting.cluster.get('pod/p'))['status']['phase'] == 'Succeeded'


async def test_a_status_is_stored_although_the_watch_has_not_shown_the_latest_pod(reporting):
    await reporting.cluster.patch('pod/p', {'metadata': {'labels': {'a': 'b'}}})
    assert (await reporting.send(phase='Running'))['phase'] == 'Running'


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


@pytest.mark.kubeling
async def test_nothing_is_reported_of_a_pod_whose_name_is_used_again_on_another_node():
    async with Cluster(nodes=1, controllers=(), time='real') as cluster:
        cluster.nodes['node-1'].crash()
        await cluster.apply(objects.obj('ServiceAccount', 'default'))
        [old] = await cluster.apply(objects.pod('p', objects.pod_spec(nodeName='node-1')))
        await cluster.client.delete(PODS, 'p', 'default', grace_period_s=0)
        await cluster.apply(objects.pod('p', objects.pod_spec(nodeName='elsewhere')))
        events = SimpleNamespace(event=Mock())
        async with cluster._connect(cluster._world.site.token('system:node:node-1'), 'agent') as client:
            statuses = StatusQueue(client, client.env, events=events)
            running = start_detached('statuses', statuses.run())
            with capture_logs() as logs:
                statuses.push(old, {'phase': 'Failed'}, finished=True)
                await statuses.sent({old['metadata']['uid']})
            await stop(running)
        assert not events.event.called
        assert [line['event'] for line in logs if line['log_level'] == 'error'] == []
        assert (await cluster.get('pod/p'))['status']['phase'] == 'Pending'


@pytest.mark.parametrize('kind', ['example.com/gate', 'DisruptionTarget'])
async def test_a_node_never_writes_back_the_condition_of_another_writer(kind):
    async with Cluster(nodes=1) as cluster:

        async def set_condition(value):
            change = {'status': {'conditions': [{'type': kind, 'status': value}]}}
            await cluster.client.patch(PODS, 'p', change, 'default', kind='strategic', subresource='status')

        await cluster.apply(objects.pod('p', objects.pod_spec(readinessGates=[{'conditionType': kind}])))
        await cluster.eventually('pod/p', 'ContainersReady')
        cluster.faults.add(delay='2s', verb='patch', resource='pods/status', user='system:node:node-1')
        await set_condition('True')
        await cluster.clock.advance('1s')
        await set_condition('False')  # while the node's report of the first change is under way
        await cluster.clock.advance('30s')
        conditions = (await cluster.get('pod/p'))['status']['conditions']
        found = {condition['type']: condition['status'] for condition in conditions}
        assert (found[kind], found['Ready']) == ('False', 'False')
        assert conditions[0]['type'] == kind


async def test_a_status_that_the_store_has_lost_is_sent_again_although_the_listed_pod_is_older(reporting):
    imaged = await reporting.cluster.get('pod/p')
    await reporting.send(phase='Running')
    await reporting.client.patch(PODS, 'p', {'status': {'phase': 'Pending'}}, 'default', subresource='status')
    reporting.statuses.compare_list([imaged])
    await reporting.statuses.sent({imaged['metadata']['uid']})
    assert (await reporting.cluster.get('pod/p'))['status']['phase'] == 'Running'
