"""All that the Node authorizer allows. The node `oak` asks, and each of its own objects is called `oak` too."""

from itertools import product
from typing import NamedTuple

import pytest

from kapi.authn.user import User
from kapi.authz.node import AS_AGENT, NodeAuthorizer
from kapi.authz.union import AccessRequest, Decision
from kapi.storage.base import StorageUnavailable
from kcore.features.gates import DEFAULT, gates_of
from tests.support.kapi.cached import store
from tests.support.kapi.kinds.valid import STORED

OAK = User('system:node:oak', ('system:nodes',))
HOME = 'kube-node-lease'
"""The namespace of all objects here, because a node's Lease must be in it."""
VERBS = ('get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection', 'proxy')
READ = 'get list watch'


class Verbs(NamedTuple):
    """The verbs that a node has for a resource. NodeRestriction narrows the writes among those for `any` object."""

    any: str = ''
    own: str = ''
    selected: str = ''
    """For a collection with the field selector `spec.nodeName=oak`."""


ALLOWED = {
    'pods': Verbs(any='create delete', own=READ, selected='list watch'),
    'pods/status': Verbs(any='update patch'),
    'pods/eviction': Verbs(any='create'),
    'secrets': Verbs(own=READ),
    'configmaps': Verbs(own=READ),
    'persistentvolumeclaims': Verbs(own='get'),
    'persistentvolumeclaims/status': Verbs(own='update patch'),
    'persistentvolumes': Verbs(own='get patch'),  # our agent notes where a volume's data lie
    'volumeattachments': Verbs(own='get'),
    'serviceaccounts': Verbs(own='get'),
    'serviceaccounts/token': Verbs(own='create'),
    'resourceclaims': Verbs(own='get'),
    'resourceslices': Verbs(any='create', own='get update patch delete', selected='list watch deletecollection'),
    'podcertificaterequests': Verbs(any='create', own='get', selected='list watch'),
    'leases': Verbs(any='create', own='get update patch delete'),
    'csinodes': Verbs(any='create', own='get update patch delete'),
    'nodes': Verbs(any=f'{READ} create update patch'),  # a kubelet reads only its own, but our agent routes to all
    'nodes/status': Verbs(any='update patch'),
    'events': Verbs(any='create update patch'),
    'certificatesigningrequests': Verbs(any=f'{READ} create'),
    'endpoints': Verbs(any='get'),
    **dict.fromkeys(('services', 'csidrivers', 'runtimeclasses', 'clustertrustbundles'), Verbs(any=READ)),
    # Our agent is also the Service proxy, the name server and the network plugin, and it keeps local volumes.
    'namespaces': Verbs(any=READ),
    **dict.fromkeys(('endpointslices', 'networkpolicies'), Verbs(any='list watch')),
    'localvolumes': Verbs(own='get', selected='list watch'),
    'localvolumes/status': Verbs(own='patch'),
}
PLACES = {plural: (kind.resource.group, HOME if kind.resource.namespaced else '') for plural, kind in STORED.items()}
PLACES['localvolumes'] = ('storage.kubeling.dev', '')
"""The API group and the namespace of each resource."""


def request(verb, plural, name='oak', **more):
    group, namespace = PLACES[plural]
    return AccessRequest(OAK, verb, group, 'v1', plural, '', namespace, name)._replace(**more)


async def put(cache, plural, name, spec, *, annotations=None, status=None):
    group, namespace = PLACES[plural]
    metadata = {'name': name, 'namespace': namespace, 'annotations': annotations}
    key = '/'.join(filter(None, (group, plural, namespace, name)))
    await store(cache, key, {'metadata': metadata, 'spec': spec, 'status': status})


def pod_spec(node):
    volumes = [{'secret': {'secretName': node}}, {'configMap': {'name': node}}]
    volumes.append({'persistentVolumeClaim': {'claimName': node}})
    claims = [{'resourceClaimName': node}]
    return {'nodeName': node, 'serviceAccountName': node, 'volumes': volumes, 'resourceClaims': claims}


@pytest.fixture
async def allows(cache):
    """Whether a request is allowed in a cluster where `oak` and `elm` each have a pod, and one of everything else."""
    for node in ('oak', 'elm'):
        await put(cache, 'pods', node, pod_spec(node))
        await put(cache, 'persistentvolumes', node, {'claimRef': {'namespace': HOME, 'name': node}})
        for plural in ('volumeattachments', 'resourceslices', 'podcertificaterequests', 'localvolumes'):
            await put(cache, plural, node, {'nodeName': node})
    authorizer = NodeAuthorizer(cache, DEFAULT)

    async def decide(asked):
        return (await authorizer.decide(asked)).verdict == 'allow'

    return decide


@pytest.mark.parametrize('subresource', ['', 'status', 'eviction', 'token', 'exec', 'approval'])
async def test_a_node_has_the_listed_verbs_and_no_others(allows, subresource):
    targets = [('own', {}), ('any', {'name': 'elm'}), ('any', {'name': ''})]
    if not subresource:
        targets.append(('selected', {'name': '', 'field_selector': 'spec.nodeName=oak'}))
        others = ('spec.nodeName=elm', 'spec.nodeName!=oak', 'metadata.namespace=oak')
        targets += [('any', {'name': '', 'field_selector': selector}) for selector in others]
    wrong = []
    for plural, verb, (scope, target) in product(PLACES, VERBS, targets):
        if plural == 'leases' and subresource:  # a Lease has none, and Kubernetes does not look at it either
            continue
        asked = request(verb, plural, subresource=subresource, **target)
        verbs = ALLOWED.get(asked.full_resource, Verbs())
        is_listed = verb in {*verbs.any.split(), *getattr(verbs, scope).split()}
        if await allows(asked) != is_listed:
            wrong.append(asked)
    assert wrong == []


async def test_a_right_to_an_own_object_holds_for_no_other_api_group_or_namespace(allows):
    for resource, verbs in ALLOWED.items():
        plural, _, subresource = resource.partition('/')
        changes = [{'group': 'example.com'}]
        if PLACES[plural][1]:
            changes += [{'namespace': 'shop'}, {'namespace': ''}]
        for verb in verbs.own.split():
            asked = request(verb, plural, subresource=subresource)
            assert [change for change in changes if await allows(asked._replace(**change))] == [], asked


@pytest.mark.parametrize('user', [User(OAK.name), User('oak', OAK.groups), User('system:node:', OAK.groups)])
async def test_a_node_needs_both_its_group_and_its_name(allows, user):
    asked = [request(verb, plural, user=user) for verb, plural in product(VERBS, PLACES)]
    assert [one for one in asked if await allows(one)] == []


async def test_an_object_that_was_just_assigned_to_another_node_is_refused_although_the_cache_lags(cache, allows):
    assert await allows(request('delete', 'resourceslices'))
    await put(cache, 'resourceslices', 'oak', {'nodeName': 'elm'})
    assert not await allows(request('delete', 'resourceslices'))


NAMED = {'name': 'used'}
KINDS_OF_CONTAINERS = ('initContainers', 'containers', 'ephemeralContainers')
WITH_SECRET_REF = ('cephfs', 'cinder', 'flexVolume', 'iscsi', 'rbd', 'scaleIO', 'storageos')
REFERENCES = [
    ('secrets', {'imagePullSecrets': [NAMED]}),
    ('secrets', {'volumes': [{'secret': {'secretName': 'used'}}]}),
    ('secrets', {'volumes': [{'projected': {'sources': [{'secret': NAMED}]}}]}),
    ('secrets', {'volumes': [{'azureFile': {'secretName': 'used'}}]}),
    ('secrets', {'volumes': [{'csi': {'nodePublishSecretRef': NAMED}}]}),
    *(('secrets', {'volumes': [{kind: {'secretRef': NAMED}}]}) for kind in WITH_SECRET_REF),
    *(('secrets', {kind: [{'envFrom': [{'secretRef': NAMED}]}]}) for kind in KINDS_OF_CONTAINERS),
    ('secrets', {'containers': [{'env': [{'valueFrom': {'secretKeyRef': NAMED}}]}]}),
    ('configmaps', {'volumes': [{'configMap': NAMED}]}),
    ('configmaps', {'volumes': [{'projected': {'sources': [{'configMap': NAMED}]}}]}),
    ('configmaps', {'containers': [{'envFrom': [{'configMapRef': NAMED}]}]}),
    ('configmaps', {'containers': [{'env': [{'valueFrom': {'configMapKeyRef': NAMED}}]}]}),
    ('persistentvolumeclaims', {'volumes': [{'persistentVolumeClaim': {'claimName': 'used'}}]}),
    ('serviceaccounts', {'serviceAccountName': 'used'}),
    ('resourceclaims', {'resourceClaims': [{'resourceClaimName': 'used'}]}),
]


@pytest.mark.parametrize(('plural', 'reference'), REFERENCES)
async def test_a_reference_opens_one_object_while_its_pod_is_on_the_node_and_no_mirror(
    cache, allows, plural, reference
):
    async def readable():
        await cache.fresh()
        return [other for other in dict(REFERENCES) if await allows(request('get', other, 'used'))]

    here = {'nodeName': 'oak', **reference}
    for spec, annotations in (
        (here, {'kubernetes.io/config.mirror': ''}),
        (here | {'nodeName': 'elm'}, None),
        (reference, None),
        ({'nodeName': 'oak'}, None),
    ):
        await put(cache, 'pods', 'web', here)
        assert await readable() == [plural]
        await put(cache, 'pods', 'web', spec, annotations=annotations)
        assert await readable() == [], (spec, annotations)


async def test_a_secret_of_two_pods_is_readable_from_the_first_binding_to_the_last_deletion(cache, allows):
    asked = request('get', 'secrets', 'used')
    for name in ('web', 'db'):
        await put(cache, 'pods', name, {'nodeName': 'oak', 'imagePullSecrets': [NAMED]})
        assert await allows(asked), 'the cache lags, so the authorizer must wait for it'
    for name, is_readable in (('web', True), ('db', False)):
        await cache.delete(f'/registry/pods/{HOME}/{name}')
        await cache.fresh()
        assert await allows(asked) == is_readable


IN_VAULT = {'namespace': 'vault', 'name': 'used'}


@pytest.mark.parametrize(('source', 'namespaces'), [
    *(({'csi': {f'node{step}SecretRef': IN_VAULT}}, ['vault']) for step in ('Stage', 'Publish', 'Expand')),
    *(({'csi': {f'controller{step}SecretRef': IN_VAULT}}, []) for step in ('Publish', 'Expand')),
    *(({kind: {'secretRef': IN_VAULT}}, ['vault']) for kind in WITH_SECRET_REF),
    ({'iscsi': {'secretRef': NAMED}}, [HOME]),
    ({'iscsi': {'secretRef': {'namespace': 'vault'}}}, []),
    ({'azureFile': {'secretName': 'used'}}, [HOME]),
    ({'azureFile': {'secretName': 'used', 'secretNamespace': 'vault'}}, ['vault']),
])  # fmt: skip
async def test_a_volume_opens_the_secret_for_its_mount_while_it_is_bound_to_a_claim_of_the_node(
    cache, allows, source, namespaces
):
    async def readable(plural='secrets'):
        await cache.fresh()
        return [space for space in (HOME, 'vault') if await allows(request('get', plural, 'used', namespace=space))]

    # The pod `oak` has a claim already. This second one belongs to a generic ephemeral volume.
    await put(cache, 'pods', 'db', {'nodeName': 'oak', 'volumes': [{'name': 'data', 'ephemeral': {}}, {'name': 'tmp'}]})
    own = {'namespace': HOME, 'name': 'db-data'}
    for other in (own | {'name': 'elm'}, own | {'name': 'db-tmp'}, own | {'namespace': 'shop'}, None):
        await put(cache, 'persistentvolumes', 'disk', source | {'claimRef': own})
        assert await readable() == namespaces
        assert await readable('configmaps') == []
        await put(cache, 'persistentvolumes', 'disk', source | {'claimRef': other})
        assert await readable() == [], other
        assert not await allows(request('get', 'persistentvolumes', 'disk')), other


@pytest.mark.parametrize(('namespace', 'name'), [('kube-system', 'coredns'), ('kube-public', 'cluster-info')])
async def test_every_node_reads_the_configmaps_of_the_cluster_and_no_more(allows, namespace, name):
    asked = request('get', 'configmaps', name, namespace=namespace)
    changes = [{'verb': 'patch'}, {'resource': 'secrets'}, {'subresource': 'status'}]
    changes += [{'namespace': 'shop'}, {'name': 'other'}, {'name': ''}]
    assert await allows(asked)
    assert [change for change in changes if await allows(asked._replace(**change))] == []


UNRELATED = "no relationship found between node 'oak' and this object"
ONLY_TOKENS = 'can only create tokens for individual service accounts'


@pytest.mark.parametrize(('asked', 'reason'), [
    (request('get', 'pods', user=User('ada')), ''),
    (request('get', 'pods', user=User('system:node:', OAK.groups)), 'unknown node for user "system:node:"'),
    (request('list', 'pods', ''), 'can only list/watch pods with spec.nodeName field selector'),
    (request('list', 'pods', 'web'), UNRELATED),
    (request('get', 'pods', ''), 'No Object name found'),
    (request('list', 'secrets', ''), 'No Object name found'),
    (request('list', 'secrets', namespace=''), 'can only read namespaced object of this type'),
    (request('get', 'volumeattachments', ''), 'No Object name found'),
    (request('get', 'serviceaccounts', subresource='token'), ONLY_TOKENS),
    (request('create', 'serviceaccounts', '', subresource='token'), ONLY_TOKENS),
])  # fmt: skip
async def test_a_refusal_has_upstreams_reason_and_lets_a_role_allow_the_request(cache, asked, reason):
    assert await NodeAuthorizer(cache, DEFAULT).decide(asked) == Decision('no opinion', reason)


@pytest.mark.parametrize('asked', [request('get', 'serviceaccounts'), request('create', 'podcertificaterequests')])
async def test_a_right_of_a_later_release_is_missing_in_1_33(cache, allows, asked):
    assert await allows(asked)
    assert (await NodeAuthorizer(cache, gates_of('1.33')).decide(asked)).verdict == 'no opinion'


@pytest.mark.parametrize('status', [
    {'resourceClaimStatuses': [{'name': 'unneeded'}, {'resourceClaimName': 'made'}]},
    {'extendedResourceClaimStatus': {'resourceClaimName': 'made'}},
])  # fmt: skip
async def test_a_claim_that_was_made_for_a_pod_is_readable_once_its_status_names_it(cache, allows, status):
    asked = request('get', 'resourceclaims', 'made')
    assert not await allows(asked)
    await put(cache, 'pods', 'web', {'nodeName': 'oak'}, status=status)
    assert await allows(asked)


@pytest.mark.parametrize(('order', 'readable'), [
    ({}, []),
    ({'deleted': True}, ['local']),
    ({'recycle': '/old'}, ['owner']),
    ({'deleted': True, 'nodeName': 'elm'}, []),
])  # fmt: skip
async def test_a_volume_is_readable_only_while_the_node_is_to_delete_its_files(cache, allows, order, readable):
    await put(cache, 'localvolumes', 'local', {'nodeName': 'oak', 'owner': 'owner', **order})
    assert [name for name in ('local', 'owner') if await allows(request('get', 'persistentvolumes', name))] == readable


async def test_a_node_has_no_right_to_its_volume_within_a_namespace(allows):
    assert not await allows(request('get', 'persistentvolumes', namespace=HOME))


async def test_a_node_reads_the_secret_of_a_known_pod_while_the_store_is_down(cache, allows, monkeypatch):
    async def unavailable():
        raise StorageUnavailable('no quorum')

    await cache.fresh()
    monkeypatch.setattr(cache, 'fresh', unavailable)
    assert await allows(request('get', 'secrets'))
    assert not await allows(request('list', 'secrets', ''))
    with pytest.raises(StorageUnavailable):
        await allows(request('get', 'secrets', 'elm'))


async def test_a_node_reads_the_name_servers_configmap_as_a_kubelet_once_its_pod_mounts_it(cache):
    authorizer = NodeAuthorizer(cache, DEFAULT)
    asked = request('get', 'configmaps', 'coredns', namespace='kube-system')
    assert await authorizer.decide(asked) is AS_AGENT
    spec = {'nodeName': 'oak', 'volumes': [{'configMap': {'name': 'coredns'}}]}
    await store(cache, 'pods/kube-system/dns', {'metadata': {'name': 'dns', 'namespace': 'kube-system'}, 'spec': spec})
    await cache.fresh()
    decision = await authorizer.decide(asked)
    assert decision.verdict == 'allow'
    assert decision is not AS_AGENT
