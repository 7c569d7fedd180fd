"""Dependents that have lost their owner, and the owners that then meet them."""

from kcore.meta.objects import Obj, labels_of
from tests.twin.scenarios import deployments, network, ordered, storage
from tests.twin.scenarios.backups import orphan, target_of
from tests.twin.scenarios.batch import CRON, JOB, cron, job_spec
from tests.twin.scenarios.cluster import owned_by
from tests.twin.scenarios.play import Play, scenario

SERVICE_NAME = 'kubernetes.io/service-name'
MANAGED_BY = 'endpointslice.kubernetes.io/managed-by'
SLICE_CONTROLLER = 'endpointslice-controller.k8s.io'
HOLD = {'finalizers': ['example.com/hold']}


async def _served_pod(p: Play) -> Obj:
    """Create a pod and its Service, and return their slice."""
    await p.pod('web')
    await p.running(1)
    await network.service(p)
    await network.endpoints(p, 1)
    await p.look()
    return p.all('EndpointSlice')[0]


async def _slice(p: Play, name: str, service: str, manager: str = SLICE_CONTROLLER, family: str = 'IPv4') -> None:
    address = '192.0.2.1' if family == 'IPv4' else '2001:db8::1'
    meta = {'labels': {SERVICE_NAME: service, MANAGED_BY: manager}}
    await p.create(f'EndpointSlice/{name}', meta=meta, addressType=family, endpoints=[{'addresses': [address]}])


@scenario()
async def orphaned_slice_is_replaced_by_a_new_service(p: Play) -> None:
    old = await _served_pod(p)
    await orphan(p, network.WEB)
    await network.service(p)
    await p.gone(target_of(old))
    await p.look()
    await p.pod('next', app='web')
    await p.running(2)
    await p.look()
    await p.delete('Pod/web', grace_s=0)
    await network.endpoints(p, 1)


@scenario()
async def orphaned_slices_stay_unless_their_service_selects_pods(p: Play) -> None:
    await _served_pod(p)
    ports = [{'port': 80}]
    await p.create('Service/manual', {'ports': ports})
    await p.create('Service/alias', {'type': 'ExternalName', 'externalName': 'example.com', 'selector': {'app': 'web'}})
    for service in ('manual', 'alias', 'missing', 'web'):
        await _slice(p, f'of-{service}', service)
    await _slice(p, 'of-another-family', 'web', family='IPv6')
    await _slice(p, 'of-another-manager', 'web', 'mesh.example.com')
    await p.look()
    await p.count('EndpointSlice', 5)


@scenario()
async def orphaned_slice_goes_while_its_service_is_deleted(p: Play) -> None:
    await _served_pod(p)
    await p.patch(network.WEB, metadata=HOLD)
    await p.delete(network.WEB, 'Orphan')
    await p.count('EndpointSlice', 0)


@scenario()
async def orphaned_slice_stays_if_it_still_names_its_service(p: Play) -> None:
    piece = await _served_pod(p)
    await p.patch(target_of(piece), metadata=owned_by(p.get(network.WEB)))
    await p.look()
    await p.patch(network.WEB, metadata={'labels': {'tier': 'back'}})


@scenario()
async def orphaned_mirror_follows_new_endpoints(p: Play) -> None:
    await network.service(p, selector=None)
    ports = [{'name': 'http', 'port': 8080}]
    await p.create('Endpoints/web', subsets=[{'addresses': [{'ip': '192.0.2.1'}], 'ports': ports}])
    await network.endpoints(p, 1)
    await orphan(p, 'Endpoints/web')
    await p.create('Endpoints/web', subsets=[{'addresses': [{'ip': '192.0.2.2'}], 'ports': ports}])
    await network.endpoints(p, 1)


@scenario()
async def orphaned_replica_sets_are_the_history_of_a_new_deployment(p: Play) -> None:
    await deployments.deploy(p, 1)
    await deployments.roll(p, 'second', 1)
    await orphan(p, deployments.WEB)
    await deployments.deploy(p, 1)
    await p.count('Pod', 1)


@scenario()
async def orphaned_replica_set_collides_with_a_new_deployment(p: Play) -> None:
    await deployments.deploy(p, 1)
    await orphan(p, deployments.WEB)
    await p.patch(target_of(p.all('ReplicaSet')[0]), metadata={'labels': {'app': 'other'}})
    await p.look()
    await deployments.deploy(p, 1)


@scenario()
async def orphaned_pods_go_to_a_new_replica_set_and_controller(p: Play) -> None:
    async def create_owners() -> None:
        await p.workload('ReplicaSet/web')
        await p.create('ReplicationController/old', {'template': p.template('old')})

    await create_owners()
    await p.running(2)
    await orphan(p, 'ReplicaSet/web')
    await orphan(p, 'ReplicationController/old')
    await create_owners()
    await p.status('ReplicaSet/web', readyReplicas=1)


@scenario(slow=True)
async def orphaned_claims_follow_the_policy_of_a_new_stateful_set(p: Play) -> None:
    await ordered.with_bound_claims(p, whenDeleted='Delete', whenScaled='Delete')
    await orphan(p, ordered.DB)
    claims = [{'metadata': {'name': 'data'}, 'spec': storage.claim_spec(p)}]
    await ordered.stateful(p, 1, volumeClaimTemplates=claims)
    await p.count('Pod', 1)
    await p.look()
    await p.delete(ordered.DB)
    await p.count('Pod', 0)


@scenario()
async def orphaned_pods_are_updated_by_a_new_stateful_set(p: Play) -> None:
    await ordered.stateful(p, 2)
    await orphan(p, ordered.DB)
    await p.workload(ordered.DB, 'second', replicas=2, serviceName='db')
    await p.running(2, 'second')


@scenario()
async def orphaned_pod_of_the_same_generation_is_kept_by_a_new_daemon_set(p: Play) -> None:
    await p.workload(ordered.AGENT)
    await p.running(1)
    await orphan(p, ordered.AGENT)
    await p.workload(ordered.AGENT, 'second')
    await p.status(ordered.AGENT, updatedNumberScheduled=1, numberAvailable=1)


@scenario()
async def orphaned_revision_that_repeats_another_is_merged_by_a_daemon_set(p: Play) -> None:
    await p.workload(ordered.AGENT)
    await p.running(1)
    await p.look()
    (own,) = p.all('ControllerRevision')
    meta = {'labels': {**labels_of(own), 'controller-revision-hash': 'elsewhere'}}
    await p.create('ControllerRevision/agent-elsewhere', meta=meta, data=own['data'], revision=5)
    await p.look()
    await p.patch(ordered.AGENT, metadata={'labels': {'look': 'again'}})


@scenario()
async def orphaned_pods_are_counted_by_a_new_job_with_their_selector(p: Play) -> None:
    spec = job_spec(p, 'app', manualSelector=True, selector={'matchLabels': {'app': 'work'}})
    spec['template']['metadata'] = {'labels': {'app': 'work'}}
    await p.create(JOB, spec)
    (pod,) = await p.running(1)
    await orphan(p, JOB)
    await p.create(JOB, spec)
    await p.status(JOB, ready=1)
    await p.look()
    await p.kubelet.report(pod, exit_code=0)
    await p.condition(JOB, 'Complete')


@scenario()
async def orphaned_job_is_not_the_history_of_a_new_cron_job(p: Play) -> None:
    await cron(p, 'app')
    await p.look()
    await p.create(JOB, job_spec(p, 'exit:0', suspend=True), meta=owned_by(p.get(CRON), controller=True))
    await p.event('UnexpectedJob')
    await orphan(p, CRON)
    await p.patch(JOB, spec={'suspend': False})
    await p.condition(JOB, 'Complete')
    await cron(p, 'app', successfulJobsHistoryLimit=0)
