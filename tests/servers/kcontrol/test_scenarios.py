"""The twin's scenarios on Kubeling alone: in virtual time, beside recorded real objects, and with refused writes."""

import logging

import pytest

from kcontrol.kinds import DAEMONSETS
from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from kubeling.testing import Cluster
from kubeling.testing.runner import run
from tests.twin.scenarios.answers import RECORDED, Answers
from tests.twin.scenarios.metrics import serving
from tests.twin.scenarios.play import SCENARIOS
from tests.twin.scenarios.record import differences, pairs, record
from tests.twin.scenarios.stage import perform

REAL = Answers.load(RECORDED)
SETTINGS = {'api': {'addons': False}, 'manager': {'node_monitor_grace_period_s': 15}}


def play(names, faults=()):
    async def main():
        async with Cluster(nodes=0, seed=1, settings=SETTINGS) as cluster:
            for fault in faults:
                cluster.faults.add(**fault)
            return await perform([cluster.client], [s for s in SCENARIOS if s.name in names])

    return {outcome.scenario: outcome for outcome in run(main())}


@pytest.fixture(scope='module')
def outcomes(tmp_path_factory):
    """The recorded scenarios on the release of the recording, and with the same server of metrics."""
    identity = Authority(tmp_path_factory.mktemp('pki'), Env.real()).ensure(Leaf('metrics', 'metrics'))

    async def main():
        async with (
            Cluster(nodes=0, seed=1, kubernetes=REAL.release, settings=SETTINGS) as cluster,
            serving(cluster.client, *identity),
        ):
            return await perform([cluster.client], [s for s in SCENARIOS if s.name in REAL.looks])

    return {outcome.scenario: outcome for outcome in run(main())}


@pytest.mark.parametrize('name', REAL.looks)
def test_a_recorded_scenario_leaves_the_same_objects_and_events_as_on_the_real_control_plane(outcomes, name):
    """Whole objects are compared at each look. `./scripts/twin scenarios` plays all scenarios, and can record more."""
    assert outcomes[name].failures == []
    for real, (ours,) in zip(REAL.looks[name], outcomes[name].looks, strict=True):
        assert real
        found = [(pair.title, *one) for pair in pairs(real, ours) for one in differences(pair.expected, pair.found)]
        # A slice's generation counts its writes, and a controller may or may not see a pod's short termination.
        assert [one for one in found if one[:2] != ('EndpointSlice web-*', '.metadata.generation')] == []


def test_a_cron_job_warns_of_a_job_made_by_hand():
    """The names in this scenario depend on the date, so it has no recording."""
    (outcome,) = play(['cron_job_does_not_count_a_job_made_by_hand']).values()
    assert outcome.failures == []
    ((look,),) = outcome.looks
    assert [event['type'] for event in look['Event UnexpectedJob of CronJob tick']] == ['Warning']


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
async def test_a_claim_that_waits_for_its_consumer_stays_pending_if_the_pod_names_its_node():
    async with Cluster(nodes=1) as cluster:
        claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
        for name, placed in (('scheduled', {}), ('placed', {'nodeName': 'node-1'})):
            volumes = [{'name': 'data', 'persistentVolumeClaim': {'claimName': name}}]
            container = {'name': 'c', 'image': 'x', 'volumeMounts': [{'name': 'data', 'mountPath': '/data'}]}
            pod = {'containers': [container], 'volumes': volumes, **placed}
            for kind, spec in (('PersistentVolumeClaim', claim), ('Pod', pod)):
                await cluster.apply({'apiVersion': 'v1', 'kind': kind, 'metadata': {'name': name}, 'spec': spec})
        await cluster.eventually('pvc/scheduled', 'Bound')
        await cluster.never('pvc/placed', 'Bound', within='1m')
        assert (await cluster.get('pod/placed'))['status']['phase'] == 'Pending'
        reasons = {e['reason'] for e in await cluster.list('events') if e['involvedObject']['name'] == 'placed'}
        assert 'WaitForFirstConsumer' in reasons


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
