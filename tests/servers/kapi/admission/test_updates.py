"""What each admission plugin makes of an update that adds, removes, replaces or keeps the field that it looks at."""

import pytest

from tests.support.kapi.cached import store
from tests.support.kapi.rights import rule, user_with
from tests.support.kapi.updates import ALL, NAME, Guarded, assert_guarded

TAINTS = [[{'key': key, 'effect': 'NoSchedule'}] for key in ('cold', 'hot')]
OWNER = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'name': 'parent', 'uid': '1'}
OWNERS = [OWNER], [OWNER | {'uid': '2'}]
SOURCES = [{'configMap': {'name': name, 'namespace': 'n', 'kubeletConfigKey': 'k'}} for name in ('a', 'b')]
CLAIMS = [[{'name': 'gpu', 'resourceClaimName': name}] for name in ('a', 'b')]
EXTENDED = [
    {
        'resourceClaimName': name,
        'requestMappings': [{'containerName': 'c', 'resourceName': 'a.io/b', 'requestName': 'r'}],
    }
    for name in ('a', 'b')
]
ON_NODE = {'spec nodeName': NAME}
SIZES = {'storage': '2Gi'}, {'storage': '3Gi'}
RESERVED = ('node-restriction.kubernetes.io/pool', 'kubernetes.io/role', 'k8s.io/pool', 'x.k8s.io/pool')
FREE = ('kubernetes.io', 'topology.kubernetes.io/zone', 'x.kubelet.kubernetes.io/pool', 'notkubernetes.io/pool')


@pytest.mark.parametrize('row', [
    *(Guarded('nodes', f'metadata labels {key}', 'a', 'b', ALL, 'modify labels') for key in RESERVED),
    *(Guarded('nodes', f'metadata labels {key}', 'a', 'b', '') for key in FREE),
    Guarded('nodes/status', f'metadata labels {RESERVED[0]}', '', 'b', ALL, 'modify labels'),
    Guarded('nodes', 'spec taints', *TAINTS, ALL, 'modify taints'),
    Guarded('nodes', 'spec configSource', *SOURCES, 'add replace', 'update configSource'),
    Guarded('nodes', 'metadata ownerReferences', *OWNERS, ALL, 'modify ownerReferences'),
    Guarded('nodes/status', 'metadata ownerReferences', *OWNERS, ALL, 'modify ownerReferences'),
    Guarded('pods', 'metadata labels app', 'a', 'b', f'{ALL} keep lack', 'unexpected operation', ON_NODE),
    Guarded('pods/resize', 'metadata labels app', 'a', 'b', f'{ALL} keep lack', 'unexpected pod subresource', ON_NODE),
    # Only the stored pod's node counts, not the one that the request names.
    Guarded('pods/status', 'spec nodeName', NAME, 'elm', 'add lack', 'spec.nodeName set to itself'),
    Guarded('pods/status', 'metadata labels app', 'a', 'b', ALL, 'cannot update labels', ON_NODE),
    Guarded('pods/status', 'status resourceClaimStatuses', *CLAIMS, ALL, 'cannot update resource claim',
            ON_NODE | {'spec resourceClaims': [{'name': 'gpu', 'resourceClaimTemplateName': 't'}]}),
    Guarded('pods/status', 'status extendedResourceClaimStatus', *EXTENDED, ALL, 'extended resource claim', ON_NODE),
    Guarded('persistentvolumeclaims', 'metadata labels app', 'a', 'b', f'{ALL} keep lack', 'only update PVC status'),
    Guarded('persistentvolumeclaims/status', 'status capacity', *SIZES, ''),
    Guarded('persistentvolumeclaims/status', 'status phase', 'Bound', 'Lost', ALL, 'status.phase'),
    Guarded('persistentvolumeclaims/status', 'metadata labels app', 'a', 'b', ALL, 'metadata.labels'),
    Guarded('persistentvolumeclaims/status', 'spec volumeName', 'a', 'b', ALL, 'spec.volumeName'),
], ids=str)  # fmt: skip
async def test_node_restriction_refuses_these_updates_to_a_node_with_every_right(world, row):
    await assert_guarded(world, await world.user(f'system:node:{NAME}', 'system:nodes', 'system:masters'), row)


READS = [{'verbs': ['get'], 'apiGroups': [''], 'resources': [plural]} for plural in ('secrets', 'nodes')]
GATHERS = [{'clusterRoleSelectors': [{'matchLabels': {'into': name}}]} for name in ('a', 'b')]
USERS = [[{'kind': 'User', 'apiGroup': 'rbac.authorization.k8s.io', 'name': name}] for name in ('ada', 'bo')]
THEN = '2020-01-01T00:00:00Z'
TIMES = {'lastUpdateTime': THEN, 'lastTransitionTime': THEN}
REVIEWED = [[{'type': 'Reviewed', 'status': status, **TIMES}] for status in ('True', 'False')]
NOT_HELD = 'permissions not currently held'
BLOCKED = [[owner | {'blockOwnerDeletion': True}] for [owner] in OWNERS]


@pytest.mark.parametrize('row', [
    Guarded('roles', 'rules', READS[:1], READS[1:], 'add replace', NOT_HELD),
    Guarded('clusterroles', 'metadata labels into', 'a', 'b', ALL, NOT_HELD, {'rules': READS}),
    Guarded('clusterroles', 'aggregationRule', *GATHERS, ALL, 'cluster-admin privileges'),
    Guarded('rolebindings', 'subjects', *USERS, ALL, NOT_HELD, {'roleRef name': 'view'}),
    Guarded('clusterrolebindings', 'subjects', *USERS, ALL, NOT_HELD, {'roleRef name': 'view'}),
    Guarded('clusterrolebindings', 'metadata finalizers', ['a.io/b'], ['a.io/c'], '', beside={'roleRef name': 'view'}),
    Guarded('certificatesigningrequests/status', 'status conditions', *REVIEWED, ALL, 'not permitted to sign'),
    Guarded('certificatesigningrequests/approval', 'status conditions', *REVIEWED, f'{ALL} keep lack', 'to approve'),
    Guarded('clustertrustbundles', 'metadata labels app', 'a', 'b', ALL, 'to attest', {'spec signerName': 'a.io/b'}),
    Guarded('configmaps', 'metadata ownerReferences', *OWNERS, ALL, "you can't delete"),
    Guarded('services/status', 'metadata ownerReferences', *OWNERS, ALL, "you can't delete"),
    Guarded('pods/status', 'metadata ownerReferences', *OWNERS, ''),  # this write leaves the owners as they are
    # The user may delete this Secret.
    Guarded('secrets', 'metadata ownerReferences', *OWNERS, ''),
    Guarded('secrets', 'metadata ownerReferences', *BLOCKED, 'add replace', "you can't set finalizers on"),
    # An owner that was blocked already needs no right again.
    Guarded('secrets', 'metadata ownerReferences', [OWNER | {'uid': '3'}, *BLOCKED[0]], BLOCKED[0], '',
            beside={'metadata ownerReferences': BLOCKED[0]}),
    Guarded('secrets', 'metadata ownerReferences 0 blockOwnerDeletion', True, False, 'add',
            "you can't set finalizers on", {'metadata ownerReferences': [OWNER]}),
], ids=str)  # fmt: skip
async def test_these_updates_need_more_than_the_right_to_update(serve, row):
    async with serve(enable_admission_plugins=('OwnerReferencesPermissionEnforcement',)) as world:
        eve = await user_with(world, [rule('update', row.resource), rule('delete', 'secrets', NAME)])
        await assert_guarded(world, eve, row)


def in_default(plural, spec):
    return {f'{plural}/default/{NAME}': {'metadata': {'name': NAME, 'namespace': 'default'}, 'spec': spec}}


def quota(hard, **scopes):
    return in_default('resourcequotas', {'hard': hard, **scopes})


def quota_of_class(operator, *names):
    scope = {'scopeName': 'VolumeAttributesClass', 'operator': operator, 'values': names}
    return quota({'requests.storage': '1Gi'}, scopeSelector={'matchExpressions': [scope]})


def cpu_range(most):
    """A LimitRange that also gives the pod its first limit, of one CPU."""
    limit = {'type': 'Container', 'default': {'cpu': '1'}, 'defaultRequest': {'cpu': '1'}, 'max': {'cpu': most}}
    return in_default('limitranges', {'limits': [limit]})


CONTAINER_DEFAULTS = {
    'imagePullPolicy': 'Always',
    'resources': {},
    'terminationMessagePath': '/dev/termination-log',
    'terminationMessagePolicy': 'File',
}
ENFORCE = 'pod-security.kubernetes.io/enforce'
BASELINE = {'namespaces/default': {'metadata': {'name': 'default', 'labels': {ENFORCE: 'baseline'}}}}
ON_HOST = {'spec hostPID': True}
TWO_OF_EACH = {
    f'spec {key}': [{'name': name, 'image': 'i', **CONTAINER_DEFAULTS} for name in names]
    for key, names in (('initContainers', 'ab'), ('containers', 'cd'))
}
IMAGES = [f'{containers} 1 image' for containers in TWO_OF_EACH]
# A claim may shrink down to its capacity, so only growth is in question here.
BOUND = {'status phase': 'Bound', 'status capacity': {'storage': '1Mi'}, 'spec storageClassName': 'elastic'}
TOO_LARGE = BOUND | {'spec resources requests': SIZES[0]}
ELASTIC = {'storage.k8s.io/storageclasses/elastic': {'metadata': {'name': 'elastic'}, 'allowVolumeExpansion': True}}
AT_MOST_2GI = in_default('limitranges', {'limits': [{'type': 'PersistentVolumeClaim', 'max': SIZES[0]}]})
DEFAULT_CLASS = {
    'scheduling.k8s.io/priorityclasses/usual': {'metadata': {'name': 'usual'}, 'globalDefault': True, 'value': 1}
}
DENY_IPS = {'enable_admission_plugins': ('DenyServiceExternalIPs',)}
NO_PROGRAMS = {'machine_programs': 'refuse'}
CLAIM_SIZE = 'persistentvolumeclaims', 'spec resources requests', *SIZES
DEADLINE = 'pods', 'spec activeDeadlineSeconds', 60, 59
ATTRIBUTES = 'persistentvolumeclaims', 'spec volumeAttributesClassName', 'gold', 'silver'
CPU_LIMIT = 'pods/resize', 'spec containers 0 resources limits cpu', '2', '3'


@pytest.mark.parametrize(('settings', 'objects', 'row'), [
    (DENY_IPS, {}, Guarded('services', 'spec externalIPs', ['192.0.2.1'], ['192.0.2.2'], 'add replace', 'is denied',
                           {'spec externalTrafficPolicy': 'Cluster'})),
    *((NO_PROGRAMS, {}, Guarded('pods', image, 'host:a', 'host:b', 'add replace', 'no programs', TWO_OF_EACH))
      for image in IMAGES),
    *(({}, BASELINE, Guarded('pods', image, 'a', 'b', ALL, 'violates PodSecurity', TWO_OF_EACH | ON_HOST))
      for image in IMAGES),
    ({}, BASELINE, Guarded('pods', 'metadata labels app', 'a', 'b', '', beside=ON_HOST)),
    ({}, {}, Guarded('namespaces', f'metadata labels {ENFORCE}', 'odd', 'odder', 'add replace', 'Invalid value')),
    ({}, DEFAULT_CLASS, Guarded('priorityclasses', 'globalDefault', True, False, 'add', 'already marked as default')),
    ({}, {}, Guarded(*CLAIM_SIZE, 'add replace', 'must support resize', BOUND)),
    ({}, ELASTIC, Guarded(*CLAIM_SIZE, '', beside=BOUND)),
    ({}, ELASTIC | AT_MOST_2GI, Guarded(*CLAIM_SIZE, 'replace', 'maximum storage usage', BOUND)),
    ({}, ELASTIC | quota({'requests.storage': '1Gi'}), Guarded(*CLAIM_SIZE, 'add replace', 'quota', BOUND)),
    ({}, cpu_range('2'), Guarded(*CPU_LIMIT, 'replace', 'maximum cpu usage')),
    ({}, cpu_range('9') | quota({'limits.cpu': '1'}), Guarded(*CPU_LIMIT, 'add replace', 'exceeded quota')),
    # An update pays for all of an object that it moves into a quota's scope, and for nothing that it moves out.
    # The removal of a pod's deadline is invalid under any quota.
    ({}, quota({'pods': '0'}, scopes=['Terminating']), Guarded(*DEADLINE, 'add remove', NAME)),
    ({}, quota({'cpu': '9'}, scopes=['Terminating']), Guarded(*DEADLINE, 'add remove', NAME)),
    ({}, cpu_range('9') | quota({'limits.cpu': '1'}, scopes=['Terminating']), Guarded(*CPU_LIMIT, '')),
    ({}, quota_of_class('In', 'gold'), Guarded(*ATTRIBUTES, 'add', 'exceeded quota', TOO_LARGE)),
    ({}, quota_of_class('In', 'silver'), Guarded(*ATTRIBUTES, 'replace', 'exceeded quota', TOO_LARGE)),
    ({}, quota_of_class('NotIn', 'gold'), Guarded(*ATTRIBUTES, 'remove replace', 'exceeded quota', TOO_LARGE)),
    ({}, quota_of_class('Exists'), Guarded(*ATTRIBUTES, 'add', 'exceeded quota', TOO_LARGE)),
    ({}, quota_of_class('DoesNotExist'), Guarded(*ATTRIBUTES, 'remove', 'exceeded quota', TOO_LARGE)),
    ({}, quota({'services.loadbalancers': '0'}),
     Guarded('services', 'spec type', 'LoadBalancer', 'NodePort', 'add', 'quota')),
], ids=lambda value: str(value) if isinstance(value, Guarded) else '')  # fmt: skip
async def test_these_updates_are_refused_to_an_administrator_too(serve, settings, objects, row):
    async with serve(**settings) as world:
        for key, obj in objects.items():
            await store(world.server.cache, key, obj)
        await assert_guarded(world, await world.user('admin', 'system:masters'), row)
