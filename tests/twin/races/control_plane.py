"""Races with the timers of the controllers and the API server."""

import asyncio
import operator

from kclient.errors import NotFound
from kcontrol.kinds import (
    CLUSTERROLES,
    DAEMONSETS,
    HORIZONTALPODAUTOSCALERS,
    JOBS,
    PODDISRUPTIONBUDGETS,
    RESOURCEQUOTAS,
    STATEFULSETS,
)
from kcore.meta.gvk import (
    CONFIGMAPS,
    CRDS,
    DEPLOYMENTS,
    NAMESPACES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODS,
    REPLICASETS,
    SERVICEACCOUNTS,
    Resource,
)
from kcore.meta.objects import Obj, condition_is, get_path, name_of, uid_of
from tests.lab.upstream import SetupError
from tests.twin.races.attempt import Attempt, Race

ADMISSION = 'admissionregistration.k8s.io'
POLICIES = Resource(ADMISSION, 'v1', 'validatingadmissionpolicies', 'ValidatingAdmissionPolicy', False)
BINDINGS = Resource(ADMISSION, 'v1', 'validatingadmissionpolicybindings', 'ValidatingAdmissionPolicyBinding', False)
TOKENREVIEWS = Resource('authentication.k8s.io', 'v1', 'tokenreviews', 'TokenReview', False)
ROLEBINDINGS = Resource(CLUSTERROLES.group, 'v1', 'rolebindings', 'RoleBinding')
ACCESSREVIEWS = Resource('authorization.k8s.io', 'v1', 'subjectaccessreviews', 'SubjectAccessReview', False)
NEW_SECRETS = [{'apiGroups': [''], 'apiVersions': ['v1'], 'operations': ['CREATE'], 'resources': ['secrets']}]
MANY_PODS = 150


def _unscheduled(a: Attempt) -> Obj:
    return {'containers': [a.container()], 'schedulerName': 'none'}


async def _define(a: Attempt) -> Resource:
    """Create a CRD, and wait until it is established."""
    owners = Resource(f'{a.name}.example.com', 'v1', 'owners', 'Owner')
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': {'type': 'object'}}}
    names = {'plural': owners.plural, 'kind': owners.kind}
    spec = {'group': owners.group, 'scope': 'Namespaced', 'names': names, 'versions': [version]}
    await a.create(CRDS, {'metadata': {'name': owners.qualified}, 'spec': spec})

    async def is_established() -> bool:
        return condition_is(await a.get(CRDS, owners.qualified), 'Established')

    await a.require(is_established)
    return owners


async def new_kind(a: Attempt) -> float:
    """From the deletion of an object of a new CRD until its ConfigMap is gone."""
    owners = await _define(a)
    owner = await a.create(owners, {})
    reference = {'apiVersion': owners.api_version, 'kind': owners.kind, 'name': a.name, 'uid': uid_of(owner)}
    await a.create(CONFIGMAPS, {'metadata': {'ownerReferences': [reference]}})
    await a.client.delete(owners, a.name, a.name)
    return await a.time(a.shows(CONFIGMAPS, operator.not_))


async def _deny_secrets(a: Attempt, **spec: object) -> None:
    constraints = {'resourceRules': NEW_SECRETS, 'namespaceSelector': {'matchLabels': a.labels}}
    spec |= {'matchConstraints': constraints, 'validations': [{'expression': 'false'}]}
    await a.create(POLICIES, {'spec': spec})
    await a.create(BINDINGS, {'spec': {'policyName': a.name, 'validationActions': ['Deny']}})


async def policy(a: Attempt) -> float:
    """From the creation of a policy's binding until it denies a request."""
    await _deny_secrets(a)
    return await a.time(a.refusal)


async def param_kind(a: Attempt) -> float:
    """From the binding of a policy whose paramKind is a new CRD until its expression is evaluated."""
    owners = await _define(a)
    await _deny_secrets(a, paramKind={'apiVersion': owners.api_version, 'kind': owners.kind})

    async def is_evaluated() -> bool:
        return 'failed expression' in await a.refusal()

    return await a.time(is_evaluated)


async def _label_new_objects(a: Attempt, version: str) -> None:
    """Bind a mutating policy to the kinds of the attempt's group. Raises NotFound if that version is not served."""
    rule = {'apiGroups': [f'{a.name}.example.com'], 'apiVersions': ['*'], 'operations': ['CREATE'], 'resources': ['*']}
    expression = '[JSONPatch{op: "add", path: "/metadata/labels", value: {"seen": "yes"}}]'
    spec = {
        'matchConstraints': {'resourceRules': [rule]},
        'mutations': [{'patchType': 'JSONPatch', 'jsonPatch': {'expression': expression}}],
        'reinvocationPolicy': 'Never',
    }
    policies = Resource(ADMISSION, version, 'mutatingadmissionpolicies', 'MutatingAdmissionPolicy', False)
    bindings = Resource(ADMISSION, version, 'mutatingadmissionpolicybindings', 'MutatingAdmissionPolicyBinding', False)
    await a.create(policies, {'spec': spec})
    await a.create(bindings, {'spec': {'policyName': a.name}})


async def mutated_kind(a: Attempt) -> float:
    """From the establishment of a CRD until a mutating policy changes an object of it."""
    try:
        await _label_new_objects(a, 'v1')
    except NotFound:
        await _label_new_objects(a, 'v1beta1')
    await asyncio.sleep(2)
    owners = await _define(a)
    path = f'/apis/{owners.api_version}/namespaces/{a.name}/{owners.plural}'
    body = {'apiVersion': owners.api_version, 'kind': owners.kind, 'metadata': {'name': a.name}}

    async def is_changed() -> bool:
        async with await a.client.request('POST', path, params={'dryRun': 'All'}, body=body) as response:
            return response.ok and get_path(await response.json(), 'metadata.labels.seen') == 'yes'

    return await a.time(is_changed)


async def revoked_token(a: Attempt) -> float:
    """From the deletion of a ServiceAccount until its token, which was just used, is refused."""
    account = await a.create(SERVICEACCOUNTS, {})
    request = {'apiVersion': TOKENREVIEWS.api_version, 'kind': 'TokenRequest', 'metadata': account['metadata']}
    issued = await a.client.create(SERVICEACCOUNTS, request, subresource='token', name=a.name)

    async def is_refused() -> bool:
        review = await a.client.create(TOKENREVIEWS, {'metadata': {}, 'spec': {'token': issued['status']['token']}})
        return not review['status'].get('authenticated')

    if await is_refused():
        raise SetupError(f'the new token in the namespace {a.name} is refused')
    await a.client.delete(SERVICEACCOUNTS, a.name, a.name)
    return await a.time(is_refused)


async def pending_claim(a: Attempt) -> float:
    """From the creation of a volume until a pending claim is bound."""
    size = {'storage': '1Mi'}
    common = {'accessModes': ['ReadWriteOnce'], 'storageClassName': a.name}
    await a.create(PERSISTENTVOLUMECLAIMS, {'spec': {**common, 'resources': {'requests': size}}})
    await asyncio.sleep(1)
    await a.create(PERSISTENTVOLUMES, {'spec': {**common, 'capacity': size, 'hostPath': {'path': '/unused'}}})
    return await a.time(a.has(PERSISTENTVOLUMECLAIMS, 'status.phase', 'Bound'))


async def requests(a: Attempt) -> float:
    """From the creation of a large Deployment until it has all its pods."""
    await a.create(DEPLOYMENTS, a.workload(MANY_PODS, _unscheduled(a)))
    return await a.time(a.has(DEPLOYMENTS, 'status.replicas', MANY_PODS))


async def retry(a: Attempt) -> float:
    """From the creation of a ServiceAccount that a ReplicaSet has lacked for 100 s until it has a pod."""
    await a.create(REPLICASETS, a.workload(1, {**_unscheduled(a), 'serviceAccountName': a.name}))
    await asyncio.sleep(100)
    await a.create(SERVICEACCOUNTS, {})
    return await a.time(a.has(REPLICASETS, 'status.replicas', 1))


async def daemonset_status(a: Attempt) -> float:
    """From a NoSchedule taint on the only node of a DaemonSet until its status wants no pod."""
    await a.create(NODES, {})
    no_kubelet = [{'key': f'node.kubernetes.io/{key}', 'operator': 'Exists'} for key in ('not-ready', 'unreachable')]
    spec = a.workload(1, {**_unscheduled(a), 'nodeSelector': a.labels, 'tolerations': no_kubelet})['spec']
    del spec['replicas']
    await a.create(DAEMONSETS, {'spec': spec})
    await a.require(a.has(DAEMONSETS, 'status.currentNumberScheduled', 1))
    await asyncio.sleep(1)
    await a.client.patch(NODES, a.name, {'spec': {'taints': [{'key': 'race', 'effect': 'NoSchedule'}]}})
    return await a.time(a.has(DAEMONSETS, 'status.desiredNumberScheduled', 0), limit_s=5)


async def budget(a: Attempt) -> float:
    """From the scaling of a StatefulSet that can add no pod until its budget expects more."""
    await a.create(STATEFULSETS, a.workload(1, _unscheduled(a)))
    await a.create(PODDISRUPTIONBUDGETS, {'spec': {'maxUnavailable': 1, 'selector': {'matchLabels': a.labels}}})
    await a.require(a.has(PODDISRUPTIONBUDGETS, 'status.expectedPods', 1))
    await asyncio.sleep(1)
    await a.client.patch(STATEFULSETS, a.name, {'spec': {'replicas': 3}}, a.name)
    return await a.time(a.has(PODDISRUPTIONBUDGETS, 'status.expectedPods', 3), limit_s=5)


async def job(a: Attempt) -> float:
    """From the success of a Job's pod until the Job is complete."""
    await a.create(JOBS, {'spec': {'template': {'spec': {**_unscheduled(a), 'restartPolicy': 'Never'}}}})
    await a.require(a.has(JOBS, 'status.active', 1))
    await asyncio.sleep(3)
    [pod] = await a.client.list(PODS, a.name)
    await a.client.patch(PODS, name_of(pod), {'status': {'phase': 'Succeeded'}}, a.name, subresource='status')
    return await a.time(a.shows(JOBS, lambda found: condition_is(found, 'Complete')))


async def autoscaler(a: Attempt) -> float:
    """From the creation of an autoscaler until it has a condition."""
    target = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'absent'}
    await a.create(HORIZONTALPODAUTOSCALERS, {'spec': {'scaleTargetRef': target, 'maxReplicas': 2}})
    return await a.time(a.shows(HORIZONTALPODAUTOSCALERS, lambda found: get_path(found, 'status.conditions')))


async def quota(a: Attempt) -> float:
    """From the creation of a ResourceQuota until it refuses a request."""
    await a.create(RESOURCEQUOTAS, {'spec': {'hard': {'secrets': '0'}}})
    return await a.time(a.refusal)


async def aggregated_role(a: Attempt) -> float:
    """From the creation of a part of an aggregated ClusterRole until its rule allows a request."""
    await a.create(CLUSTERROLES, {'aggregationRule': {'clusterRoleSelectors': [{'matchLabels': a.labels}]}})
    role = {'apiGroup': CLUSTERROLES.group, 'kind': CLUSTERROLES.kind, 'name': a.name}
    await a.create(ROLEBINDINGS, {'roleRef': role, 'subjects': [{'kind': 'User', 'name': a.name}]})
    await asyncio.sleep(1)
    rule = {'apiGroups': [''], 'resources': ['pods'], 'verbs': ['get']}
    await a.create(CLUSTERROLES, {'metadata': {'name': f'{a.name}-part'}, 'rules': [rule]})
    question = {'user': a.name, 'resourceAttributes': {'namespace': a.name, 'verb': 'get', 'resource': 'pods'}}

    async def is_allowed() -> bool:
        review = await a.client.create(ACCESSREVIEWS, {'metadata': {}, 'spec': question})
        return bool(review['status'].get('allowed'))

    return await a.time(is_allowed)


async def namespace(a: Attempt) -> float:
    """From the deletion of a namespace until its ConfigMap is gone."""
    await a.create(CONFIGMAPS, {})
    await a.client.delete(NAMESPACES, a.name)
    return await a.time(a.shows(CONFIGMAPS, operator.not_))


RACES = (
    Race(new_kind, 3),
    Race(policy, 0.1, round=1),
    Race(revoked_token, 2),
    Race(param_kind, 3),
    Race(mutated_kind, 0.5),
    Race(pending_claim, 2),
    Race(requests, 4),
    Race(retry, 53),
    Race(daemonset_status, 2),
    Race(budget, 2),
    Race(job, 0.5, round=1),
    Race(autoscaler, 5),
    Race(quota, 0.01, round=1),
    Race(aggregated_role, 0.01, round=1),
    Race(namespace, 3),
)
