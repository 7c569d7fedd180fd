"""The twin's scenarios on Kubeling alone: in virtual time, and with refused writes."""

from __future__ import annotations

import logging

import pytest

from kcontrol.kinds import DAEMONSETS
from kcore.meta.objects import get_path
from kubeling.testing import Cluster
from kubeling.testing.runner import run
from scripts.comparison.scenarios.play import SCENARIOS
from scripts.comparison.scenarios.record import pairs, record
from scripts.comparison.scenarios.stage import perform

TRIGGERED = {'endpoints.kubernetes.io/last-change-trigger-time': 'TIME'}
SET = {'apiVersion': 'apps/v1', 'kind': 'StatefulSet', 'name': 'db', 'uid': 'UID'}
SET |= {'controller': True, 'blockOwnerDeletion': True}
OTHER = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'other', 'uid': 'UID', 'controller': True}
NO_SUCH_KIND = 'no matches for kind "Thing" in group "apps"'
ANSWERS = {
    'deployment_reports_a_refused_replica_set': [('Event ReplicaSetCreateError of Deployment web', 'type', 'Warning')],
    'autoscalers_miss_their_targets': [
        ('Event FailedGetScale of HorizontalPodAutoscaler web-thing', 'message', NO_SUCH_KIND),
    ],
    'autoscalers_select_the_same_pods': [('Event AmbiguousSelector of HorizontalPodAutoscaler web', 'type', 'Warning')],
    'budget_covers_a_finished_pod': [('PodDisruptionBudget web', 'status.expectedPods', 2)],
    'stateful_set_changes_its_retention': [
        ('ControllerRevision db-HASH1', 'metadata.labels', {'app': 'db', 'controller.kubernetes.io/hash': 'HASH1'}),
        ('Pod db-0', 'metadata.generateName', 'db-'),
        ('PersistentVolumeClaim data-db-0', 'metadata.ownerReferences', [SET]),
        ('PersistentVolumeClaim data-db-1', 'metadata.ownerReferences', [OTHER]),
    ],
    'stateful_set_repairs_a_label_and_ignores_a_stranger': [('Pod stranger', 'metadata.ownerReferences', None)],
    'daemon_set_replaces_pods_that_end': [('Event SucceededDaemonPod of DaemonSet agent', 'type', 'Normal')],
    'daemon_set_waits_for_a_terminating_pod': [('DaemonSet agent', 'status.numberReady', 1)],
    'job_replaces_a_deleted_pod': [('Answer backed off', 'value', True)],
    'job_has_too_many_failed_indexes': [('Job work', 'status.failedIndexes', '0,1')],
    'job_with_a_long_name_keeps_its_indexes': [(f'Pod {"a" * 55}-0-*', 'status.phase', 'Running')],
    'cron_job_does_not_count_a_job_made_by_hand': [('Event UnexpectedJob of CronJob tick', 'type', 'Warning')],
    'service_loses_its_last_pod': [('EndpointSlice web-*', 'ports', None)],
    'headless_service_publishes_unready_pods': [
        ('Endpoints web', 'metadata.annotations', TRIGGERED),
        ('EndpointSlice web-*', 'metadata.annotations', TRIGGERED),
    ],
    'endpoints_are_mirrored': [('EndpointSlice web-*', 'metadata.annotations', {'note': 'second'})],
    'quota_counts_what_pods_request': [('ResourceQuota limits', 'status.used', {
        'count/pods': '2', 'limits.memory': '32Mi', 'pods': '2', 'requests.cpu': '20m',
    }), ('ResourceQuota limits', 'metadata.annotations', None)],
    'collector_deletes_what_has_no_owner_in_its_namespace': [
        ('Event OwnerRefInvalidNamespace of ConfigMap stray', 'source.component', 'garbage-collector-controller'),
    ],
    'devices_run_out_and_come_back': [
        ('ResourceClaim third', 'status.allocation.devices.results', [
            {'request': 'r0', 'driver': 'NS.example.com', 'pool': 'a', 'device': 'gpu-0'},
        ]),
        ('Pod third', 'status.conditions', [
            {'type': kind, 'status': 'True', 'lastTransitionTime': 'TIME'} for kind in ('Ready', 'PodScheduled')
        ]),
    ],
    'taint_evicts_pods_that_do_not_tolerate_it': [('Answer tolerated', 'value', True)],
    'node_conditions_become_taints': [
        ('Node NS-1', 'metadata.labels', {
            'beta.kubernetes.io/os': 'linux', 'kubernetes.io/os': 'linux', 'kubernetes.io/hostname': 'NS-1',
            'topology.kubernetes.io/zone': 'NS-a',
        }),
        ('Event Scheduled of Pod web', 'action', 'Binding'),
        ('Event Scheduled of Pod web', 'lastTimestamp', None),
        ('Event TaintManagerEviction of Pod web', 'involvedObject.uid', None),
    ],
}  # fmt: skip
"""By scenario: (title, path, value) that the real control plane shows at one of the looks."""


def play(names, faults=()):
    async def main():
        settings = {'api': {'addons': False}, 'manager': {'node_monitor_grace_period_s': 15}}
        async with Cluster(nodes=0, seed=1, settings=settings) as cluster:
            for fault in faults:
                cluster.faults.add(**fault)
            return await perform([cluster.client], [s for s in SCENARIOS if s.name in names])

    return {outcome.scenario: outcome for outcome in run(main())}


@pytest.fixture(scope='module')
def outcomes():
    return play(ANSWERS)


@pytest.mark.parametrize('name', ANSWERS)
def test_a_scenario_leaves_the_same_objects_as_on_the_real_control_plane(outcomes, name):
    assert outcomes[name].failures == []
    for title, path, value in ANSWERS[name]:
        assert value in [get_path(obj, path) for (look,) in outcomes[name].looks for obj in look.get(title, ())], title


def test_an_autoscaler_goes_on_after_a_refused_rescale():
    refusal = {'verb': 'update', 'resource': 'deployments/scale', 'status': 409, 'count': 1}
    (outcome,) = play(['autoscaler_raises_to_its_minimum'], [refusal]).values()
    ((look,),) = outcome.looks
    assert 'Event FailedRescale of HorizontalPodAutoscaler web' in look
    assert look['Deployment web'][0]['spec']['replicas'] == 2


def test_the_scheduler_retries_a_refused_write_of_its_verdict():
    refusal = {'verb': 'patch', 'resource': 'pods/status', 'status': 500, 'count': 1}
    (outcome,) = play(['pod_asks_for_more_than_a_node_has'], [refusal]).values()
    assert outcome.failures == []


def test_the_scheduler_evicts_again_after_a_conflict():
    refusal = {'verb': 'delete', 'resource': 'pods', 'user_agent': 'kubeling-scheduler', 'status': 409, 'count': 1}
    (outcome,) = play(['preemption_spares_a_budget_or_is_not_allowed'], [refusal]).values()
    assert outcome.failures == []


async def test_a_revision_is_served_in_the_bytes_that_kubectl_compares(admin, controllers, until):
    pod = {'containers': [{'name': 'c', 'image': 'x', 'command': ['a && b']}]}
    template = {'spec': pod, 'metadata': {'labels': {'app': 'x'}}}
    spec = {'selector': {'matchLabels': {'app': 'x'}}, 'template': template}
    await controllers('daemonset')
    await admin.create(DAEMONSETS, {'metadata': {'name': 'agent', 'namespace': 'default'}, 'spec': spec})

    async def served():
        body = await (await admin.request('GET', '/apis/apps/v1/controllerrevisions')).read()
        return body.partition(b'"data":')[2]

    assert (await until(served)).startswith(
        b'{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"app":"x"}},'
        b'"spec":{"containers":[{"command":["a \\u0026\\u0026 b"],"image":"x","imagePullPolicy":"Always","name":"c",'
        b'"resources":{},'
    )


@pytest.mark.kubeling
async def test_a_claim_that_is_bound_without_the_scheduler_gets_a_warning():
    async with Cluster(nodes=1) as cluster:
        claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
        for name, placed in (('scheduled', {}), ('placed', {'nodeName': 'node-1'})):
            volumes = [{'name': 'data', 'persistentVolumeClaim': {'claimName': name}}]
            pod = {'containers': [{'name': 'c', 'image': 'x'}], 'volumes': volumes, **placed}
            for kind, spec in (('PersistentVolumeClaim', claim), ('Pod', pod)):
                await cluster.apply({'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': name}, 'spec': spec})
        await cluster.eventually('pvc', 'Bound')
        await cluster.clock.advance(1)
        warned = [
            e['involvedObject']['name'] for e in await cluster.list('events') if e['reason'] == 'SchedulerBypassed'
        ]
        assert warned == ['placed']


def test_a_replica_set_creates_no_replacement_for_a_pod_whose_adoption_conflicted():
    refusal = {'verb': 'patch', 'resource': 'pods', 'user_agent': 'kubeling-controller-manager', 'status': 409}
    (outcome,) = play(['replica_set_deletes_the_least_useful_pods'], [{**refusal, 'count': 1}]).values()
    assert [title for title in outcome.looks[-1][0] if title.startswith('Pod')] == ['Pod dear', 'Pod plain']


def test_a_pod_that_has_preempted_is_not_tried_again_before_its_victim_is_gone():
    (outcome,) = play(['pod_preempts_the_least_important']).values()
    assert len(outcome.looks[-1][0]['Event FailedScheduling of Pod urgent']) == 1


def test_scenario_records_are_compared_by_content_and_number_but_not_by_generated_names():
    def pods(*images):
        names = (f'web-{suffix}' for suffix in ('bcdfg', 'x2z4w', 'qqqqq'))
        return record([{'kind': 'Pod', 'metadata': {'name': next(names)}, 'image': image} for image in images], {})

    assert [pair.agrees for pair in pairs(pods('a', 'b'), pods('b', 'a'))] == [True, True]
    assert [pair.agrees for pair in pairs(pods('a', 'b'), pods('c', 'a', 'a'))] == [True, False, False]


@pytest.mark.parametrize(
    'fault',
    [
        {'status': 409, 'verb': ('update', 'patch')},
        {'status': 500, 'verb': ('get', 'create', 'update', 'patch', 'delete', 'deletecollection')},
        {'status': 500, 'verb': ('update', 'patch', 'delete'), 'applied': True},
    ],
    ids=['conflicts', 'errors', 'lost answers'],
)
def test_every_scenario_reaches_its_end_while_requests_fail(fault, caplog):
    names = [s.name for s in SCENARIOS if not s.name.startswith('metric_')]  # their metrics need a real socket
    faults = [{**fault, 'probability': 0.2, 'user_agent': f'kubeling-{c}'} for c in ('controller-manager', 'scheduler')]
    with caplog.at_level(logging.ERROR, 'kubeling'):
        failures = {name: outcome.failures for name, outcome in play(names, faults).items() if outcome.failures}
    if fault.get('applied'):  # an Event follows the answer to a write, here as upstream, and so is lost with it
        failures = {name: why for name, why in failures.items() if 'Stalled: the Event' not in why[0]}
    assert failures == {}
    assert caplog.messages == []
