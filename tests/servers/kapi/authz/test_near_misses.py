"""A write that needs a special right succeeds with it, and gets 403 with a right that is almost the same."""

import pytest

from tests.support.kapi.kinds.valid import VALID
from tests.support.kapi.logins import REVIEW
from tests.support.kapi.rights import grant, rule, user_with
from tests.support.kapi.updates import create

RBAC = 'rbac.authorization.k8s.io'
CLUSTER = f'/apis/{RBAC}/v1'
DEFAULT = f'{CLUSTER}/namespaces/default'
CERTIFICATES = 'certificates.k8s.io'
SECRETS = rule('get', 'secrets', group='')
READER = {'metadata': {'name': 'reader'}, 'rules': [SECRETS]}
BIND = rule('bind', 'clusterroles', 'reader', group=RBAC)
GATHERER = {'metadata': {'name': 'gatherer'}, 'aggregationRule': {'clusterRoleSelectors': [{}]}}
OTHER_VALUES = {'verbs': 'list', 'apiGroups': 'example.com', 'resources': 'things', 'resourceNames': 'other'}


async def assert_needs(world, right, method, url, obj, *, scope=''):
    """Check a write of a user who may create and patch all objects. It also needs `right`, in `scope` or everywhere."""
    eve = await user_with(world, [rule('create', '*'), rule('patch', '*'), rule('update', 'clusterroles')])
    api = await world.user('admin', 'system:masters')

    async def status_with(held, namespace):
        binding = await grant(api, 'held', [held], namespace)
        content_type = 'application/merge-patch+json' if method == 'PATCH' else 'application/json'
        response = await eve.call(method, url, obj, content_type=content_type, params={'dryRun': 'All'})
        await api.delete(binding)
        return response.status

    assert await status_with(right, scope) in {200, 201}
    wrong_scope = 'kube-public' if scope else 'default'
    assert await status_with(right, wrong_scope) == 403
    for key, value in OTHER_VALUES.items():
        assert await status_with(right | {key: [value]}, scope) == 403, key


def binding(kind):
    return {'metadata': {'name': 'readers'}, 'roleRef': {'kind': kind, 'name': 'reader'}}


@pytest.mark.parametrize(('method', 'url', 'obj', 'right'), [
    ('POST', f'{DEFAULT}/roles', READER | {'metadata': {'name': 'new'}}, SECRETS),
    ('PATCH', f'{DEFAULT}/roles/reader', {'rules': [SECRETS] * 2}, rule('escalate', 'roles', 'reader', group=RBAC)),
    ('POST', f'{DEFAULT}/rolebindings', binding('Role'), SECRETS),
    ('POST', f'{DEFAULT}/rolebindings', binding('Role'), rule('bind', 'roles', 'reader', group=RBAC)),
    ('POST', f'{DEFAULT}/rolebindings', binding('ClusterRole'), SECRETS),
    ('POST', f'{DEFAULT}/rolebindings', binding('ClusterRole'), BIND),
    ('POST', f'{CLUSTER}/clusterroles', READER | {'metadata': {'name': 'new'}}, SECRETS),
    ('PUT', f'{CLUSTER}/clusterroles/gatherer', GATHERER, rule('escalate', 'clusterroles', 'gatherer', group=RBAC)),
    ('POST', f'{CLUSTER}/clusterrolebindings', binding('ClusterRole'), SECRETS),
    ('POST', f'{CLUSTER}/clusterrolebindings', binding('ClusterRole'), BIND),
])  # fmt: skip
async def test_a_grant_needs_the_right_itself_or_escalate_or_bind_in_its_scope(world, api, *, method, url, obj, right):
    # The role of the other kind has the same name and no rules, so the check must not confuse the two.
    is_about_role = obj.get('roleRef', {}).get('kind') != 'ClusterRole'
    for roles, is_meant in ((f'{DEFAULT}/roles', is_about_role), (f'{CLUSTER}/clusterroles', not is_about_role)):
        assert (await api.post(roles, READER if is_meant else READER | {'rules': []})).status == 201
    await assert_needs(world, right, method, url, obj, scope='default' if url.startswith(DEFAULT) else '')


@pytest.mark.parametrize('signer', ['a.io/b', 'a.io/*'])
@pytest.mark.parametrize(
    ('verb', 'subresource', 'condition'), [('approve', 'approval', 'Approved'), ('sign', 'status', 'Failed')]
)
async def test_a_decision_on_a_certificate_request_needs_a_right_on_its_signer(
    world, api, *, verb, subresource, condition, signer
):
    url, _, _ = await create(api, 'certificatesigningrequests')
    patch = {'status': {'conditions': [{'type': condition, 'status': 'True'}]}}
    await assert_needs(world, rule(verb, 'signers', signer, group=CERTIFICATES), 'PATCH', f'{url}/{subresource}', patch)


async def test_a_trust_bundle_of_a_signer_needs_the_right_to_attest_for_it(world):
    spec = VALID['clustertrustbundles']['spec'] | {'signerName': 'a.io/b'}
    bundle = {'metadata': {'name': 'a.io:b:roots'}, 'spec': spec}
    right = rule('attest', 'signers', 'a.io/b', group=CERTIFICATES)
    await assert_needs(world, right, 'POST', f'/apis/{CERTIFICATES}/v1/clustertrustbundles', bundle)


PLAIN_OWNER = {'apiVersion': 'v1', 'kind': 'Secret', 'name': 'plain', 'uid': '1'}
BLOCKED = {'name': 'parent', 'uid': '2', 'blockOwnerDeletion': True}


@pytest.mark.parametrize(('method', 'owner', 'right', 'scope'), [
    ('PATCH', PLAIN_OWNER | {'uid': '2'}, rule('delete', 'configmaps', 'oak', group=''), 'default'),
    ('POST', BLOCKED | {'apiVersion': 'apps/v1', 'kind': 'Deployment'},
     rule('update', 'deployments/finalizers', 'parent', group='apps'), 'default'),
    ('POST', BLOCKED | {'apiVersion': 'v1', 'kind': 'Node'},
     rule('update', 'nodes/finalizers', 'parent', group=''), ''),
])  # fmt: skip
async def test_an_owner_needs_the_right_to_delete_and_a_blocked_one_that_to_its_finalizers(
    serve, method, owner, right, scope
):
    async with serve(enable_admission_plugins=('OwnerReferencesPermissionEnforcement',)) as world:
        url, _, _ = await create(await world.user('admin', 'system:masters'), 'configmaps')
        metadata = {'generateName': 'child-', 'ownerReferences': [PLAIN_OWNER, owner]}
        url = url if method == 'PATCH' else url.removesuffix('/oak')
        await assert_needs(world, right, method, url, {'metadata': metadata}, scope=scope)


@pytest.mark.parametrize('header', ['Impersonate-Group', 'Impersonate-Extra-Scopes'])
async def test_each_value_of_a_repeated_impersonation_header_needs_a_right(world, header):
    eve = await user_with(world, [rule('impersonate', '*', 'bo', 'a', 'b')])
    for values, status in (('ab', 201), ('ac', 403), ('ca', 403)):
        headers = [('Impersonate-User', 'bo'), ('Impersonate-Extra-Site', 'a'), *((header, value) for value in values)]
        async with eve.session.post(eve.base + REVIEW, json={}, headers=headers) as response:
            assert response.status == status, values
