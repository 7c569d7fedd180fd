"""Garbage collection, namespaces, quota, accounts, roles, certificates and the lifecycle of nodes."""

import base64
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, deleting, get_path, name_of, uid_of
from tests.twin.scenarios.kubelet import HOST
from tests.twin.scenarios.play import Play, scenario
from tests.twin.scenarios.storage import claim_spec

HELD = {'finalizers': ['example.com/hold']}
QUOTA = 'ResourceQuota/limits'


def owned_by(*owners: Obj, **more: Any) -> Obj:
    names = ({'apiVersion': o['apiVersion'], 'kind': o['kind'], 'name': name_of(o), 'uid': uid_of(o)} for o in owners)
    return {'ownerReferences': [{**name, **more} for name in names]}


@scenario()
async def collector_deletes_in_the_background(p: Play) -> None:
    await p.workload('Deployment/web', replicas=2)
    await p.running(2)
    await p.delete('Deployment/web')
    await p.count('Pod', 0)


@scenario()
async def collector_deletes_in_the_foreground(p: Play) -> None:
    await p.workload('Deployment/web', 'lingering')
    await p.status('Deployment/web', availableReplicas=1)
    await p.delete('Deployment/web', 'Foreground')
    await p.until('a terminating pod', lambda: deleting(p.all('Pod')[0]))
    await p.look()
    await p.delete(f'Pod/{name_of(p.all("Pod")[0])}', grace_s=0)
    await p.gone('Deployment/web')


@scenario()
async def collector_orphans(p: Play) -> None:
    await p.workload('Deployment/web')
    await p.status('Deployment/web', availableReplicas=1)
    await p.delete('Deployment/web', 'Orphan')
    await p.gone('Deployment/web')


@scenario()
async def collector_waits_for_the_last_owner(p: Play) -> None:
    owners = [await p.create(f'ConfigMap/{name}') for name in ('first', 'second')]
    await p.create('Secret/shared', meta=owned_by(*owners))
    await p.delete('ConfigMap/first')
    await p.until('one owner', lambda: len(get_path(p.get('Secret/shared'), 'metadata.ownerReferences') or ()) == 1)
    await p.look()
    await p.delete('ConfigMap/second')
    await p.gone('Secret/shared')


@scenario()
async def collector_is_blocked_only_by_blocking_dependents(p: Play) -> None:
    owner = await p.create('ConfigMap/owner')
    await p.create('Secret/blocking', meta=HELD | owned_by(owner, blockOwnerDeletion=True))
    await p.create('Secret/other', meta=HELD | owned_by(owner))
    await p.look()
    await p.delete('ConfigMap/owner', 'Foreground')
    await p.until('deletions', lambda: all(map(deleting, p.all('Secret'))))
    await p.look()
    await p.patch('Secret/blocking', metadata={'finalizers': None})
    await p.gone('ConfigMap/owner')


@scenario()
async def collector_refuses_a_namespaced_owner_of_a_cluster_object(p: Play) -> None:
    owner = await p.create('ConfigMap/owner')
    await p.look()
    await p.create(f'ClusterRole/{p.namespace}', meta=owned_by(owner))
    await p.look()


@scenario()
async def collector_deletes_what_has_no_owner_in_its_namespace(p: Play) -> None:
    foreign = await p.client.get(SERVICES, 'kubernetes', 'default')
    await p.create('ConfigMap/stray', meta=HELD | owned_by(foreign))
    await p.until('the deletion', lambda: deleting(p.get('ConfigMap/stray')))


@scenario(slow=True)
async def collector_ends_a_deleted_pod_without_a_node(p: Play) -> None:
    await p.create('Pod/held', p.pod_spec(schedulerName='none'), meta=HELD)
    await p.delete('Pod/held')
    await p.status('Pod/held', phase='Failed')


@scenario(slow=True)
async def namespace_waits_for_finalizers(p: Play) -> None:
    namespace = f'Namespace/{p.namespace}'
    await p.create('ConfigMap/held', meta=HELD)
    await p.pod('web', terminationGracePeriodSeconds=2)
    await p.running(1)
    await p.look()
    await p.delete(namespace)
    await p.condition(namespace, 'NamespaceFinalizersRemaining')
    await p.answer('create', p.create('ConfigMap/late'))
    await p.look()
    await p.patch('ConfigMap/held', metadata={'finalizers': None})
    await p.gone(namespace)


@scenario(slow=True)
async def namespace_waits_for_pods_first(p: Play) -> None:
    await p.create('ConfigMap/settings')
    await p.pod('web', 'lingering', terminationGracePeriodSeconds=600)
    await p.running(1, 'lingering')
    await p.event('Scheduled')
    await p.delete(f'Namespace/{p.namespace}')
    await p.until('a terminating pod', lambda: deleting(p.get('Pod/web')))


async def quota(p: Play, hard: Obj, **spec: Any) -> None:
    await p.create(QUOTA, {'hard': hard, **spec})
    await p.until('a count', lambda: get_path(p.get(QUOTA), 'status.used'))


async def used(p: Play, name: str, amount: str) -> None:
    await p.until(f'{amount} of {name}', lambda: p.get(QUOTA)['status']['used'][name] == amount)


@scenario()
async def quota_counts_what_pods_request(p: Play) -> None:
    await quota(p, {'pods': '5', 'requests.cpu': '25m', 'limits.memory': '1G', 'count/pods': '9'})
    container = {'resources': {'requests': {'cpu': '10m'}, 'limits': {'memory': '16Mi'}}}
    for name in 'abc':
        await p.answer(name, p.pod(name, container=container, restartPolicy='Never'))
    await p.answer('no requests', p.pod('d'))
    first, _ = await p.running(2)
    await p.look()
    await p.kubelet.report(first, exit_code=0)
    await used(p, 'pods', '1')


@scenario()
async def quota_counts_objects(p: Play) -> None:
    await p.count('ConfigMap', 1)
    await quota(p, {'configmaps': '3', 'services.nodeports': '2', 'requests.storage': '5Gi', 'count/jobs.batch': '0'})
    await p.create('ConfigMap/extra')
    await p.create('Service/web', {'type': 'NodePort', 'ports': [{'port': 80}]})
    await p.create('PersistentVolumeClaim/data', claim_spec(p, '1536Mi'))
    await used(p, 'requests.storage', '1536Mi')
    await p.look()
    await p.delete('ConfigMap/extra')
    await used(p, 'configmaps', '1')


@scenario()
async def quota_of_a_scope_stops_a_replica_set(p: Play) -> None:
    await quota(p, {'pods': '1'}, scopes=['BestEffort'])
    await p.pod('burstable', container={'resources': {'requests': {'cpu': '1m'}}})
    await p.workload('ReplicaSet/web', replicas=2)
    await p.condition('ReplicaSet/web', 'ReplicaFailure')
    await p.running(2)


@scenario()
async def namespace_gets_its_account_and_authority_back(p: Play) -> None:
    await p.count('ConfigMap', 1)
    await p.patch('ConfigMap/kube-root-ca.crt', data={'extra': 'x'}, metadata={'annotations': None})
    await p.delete('ServiceAccount/default')
    await p.until('the first data', lambda: 'extra' not in p.get('ConfigMap/kube-root-ca.crt')['data'])
    await p.count('ServiceAccount', 1)


@scenario()
async def token_secret_is_filled_and_ends_with_its_account(p: Play) -> None:
    await p.create('ServiceAccount/robot')
    meta = {'annotations': {'kubernetes.io/service-account.name': 'robot'}}
    await p.create('Secret/robot', meta=meta, type='kubernetes.io/service-account-token')
    await p.until('a token', lambda: 'ca.crt' in p.get('Secret/robot').get('data', ()))
    await p.look()
    await p.delete('ServiceAccount/robot')
    await p.gone('Secret/robot')


@scenario()
async def cluster_role_aggregates_others(p: Play) -> None:
    whole = f'ClusterRole/{p.namespace}'
    labels = {'part-of': p.namespace}
    await p.create(whole, aggregationRule={'clusterRoleSelectors': [{'matchLabels': labels}]})
    for name, kinds in (('b', ('pods', 'nodes')), ('a', ('secrets', 'pods'))):
        rules = [{'apiGroups': [''], 'resources': [kind], 'verbs': ['get']} for kind in kinds]
        await p.create(f'{whole}-{name}', meta={'labels': labels}, rules=rules)
    await p.until('three rules', lambda: len(p.get(whole).get('rules') or ()) == 3)
    await p.look()
    for name in 'ab':
        await p.delete(f'{whole}-{name}')
    await p.until('no rules', lambda: not p.get(whole).get('rules'))


async def request_certificate(p: Play, name: str, signer: str, subject: str, *usages: str, verdict: str = '') -> str:
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name.from_rfc4514_string(subject))
    pem = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(
        serialization.Encoding.PEM
    )
    target = f'CertificateSigningRequest/{p.namespace}-{name}'
    spec = {'request': base64.b64encode(pem).decode(), 'signerName': f'kubernetes.io/{signer}', 'usages': usages}
    await p.create(target, spec)
    if verdict:
        await p.patch(target, 'approval', status={'conditions': [{'type': verdict, 'status': 'True'}]})
    return target


@scenario()
async def certificates_are_signed_or_refused(p: Play) -> None:
    client = 'kube-apiserver-client'
    node = 'CN=system:node:a,O=system:nodes'
    signed = [
        await request_certificate(p, 'user', client, 'CN=jane', 'client auth', verdict='Approved'),
        await request_certificate(p, 'node', f'{client}-kubelet', node, 'digital signature', 'client auth'),
    ]
    failed = [
        await request_certificate(p, 'usage', client, 'CN=jane', 'server auth', verdict='Approved'),
        await request_certificate(p, 'nameless', 'kubelet-serving', node, 'server auth', verdict='Approved'),
        await request_certificate(p, 'extra', f'{client}-kubelet', node, 'client auth', 'any', verdict='Approved'),
    ]
    await request_certificate(p, 'denied', client, 'CN=jane', 'client auth', verdict='Denied')
    await p.until('certificates', lambda: all(get_path(p.get(target), 'status.certificate') for target in signed))
    for target in failed:
        await p.condition(target, 'Failed')


async def tainted(p: Play, node: str, number: int) -> None:
    await p.until(f'{number} taints', lambda: len(p.get(f'Node/{node}')['spec'].get('taints') or ()) == number)


async def set_conditions(p: Play, node: str, **statuses: str) -> None:
    conditions = [p.kubelet.condition(kind, status) for kind, status in statuses.items()]
    await p.patch(f'Node/{node}', 'status', status={'conditions': conditions})


@scenario(alone=True)
async def node_conditions_become_taints(p: Play) -> None:
    first, second, third = p.nodes
    await p.pod('web')
    await p.running(1)
    await set_conditions(p, first, Ready='False')
    await set_conditions(p, second, Ready='True', MemoryPressure='True', DiskPressure='True')
    await p.patch(f'Node/{third}', spec={'unschedulable': True})
    await tainted(p, first, 2)
    await p.look()
    await set_conditions(p, first, Ready='True')
    await tainted(p, first, 0)
    await p.delete(f'Node/{third}')
    await p.event('RemovingNode')


def tolerating(seconds: int | None) -> list[Obj]:
    return [{'key': 'broken', 'operator': 'Exists', 'effect': 'NoExecute', 'tolerationSeconds': seconds}]


@scenario(alone=True)
async def taint_evicts_pods_that_do_not_tolerate_it(p: Play) -> None:
    await p.pod('intolerant', 'lingering')
    for name, seconds in (('brief', 1), ('patient', 600), ('always', None)):
        await p.pod(name, tolerations=tolerating(seconds))
    await p.running(3)
    await p.patch(f'Node/{p.nodes[0]}', spec={'taints': [{'key': 'broken', 'effect': 'NoExecute'}]})
    await p.gone('Pod/brief')
    await p.look()
    await p.pod('late', tolerations=tolerating(3))
    placed = p.now()
    await p.condition('Pod/late', 'Ready')
    await p.gone('Pod/late')
    p.note('tolerated', (p.now() - placed).total_seconds() > 1.9)
    await p.look()
    await p.patch(f'Node/{p.nodes[0]}', spec={'taints': None})


@scenario(alone=True, slow=True)
async def silent_node_becomes_unreachable(p: Play) -> None:
    await p.pod('web')
    await p.pod('elsewhere', nodeSelector={HOST: p.nodes[1]})
    await p.running(2)
    p.kubelet.alive.remove(p.nodes[0])
    await tainted(p, p.nodes[0], 2)
    await p.condition('Pod/web', 'Ready', 'False')
