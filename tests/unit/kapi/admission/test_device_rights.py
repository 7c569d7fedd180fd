"""Each part of a ResourceClaim's status needs its own right, and admin access needs a label on the namespace."""

import pytest

from kapi.admission.chain import Attributes
from kapi.admission.plugins.devices import DeviceRights
from kapi.authn.user import User
from kapi.errors import InvalidObject
from kapi.registry.options import WriteOptions
from kcore.features.gates import DEFAULT
from tests.support.kapi.cached import cache, store
from tests.support.kapi.exact_rights import Rights, near_misses
from tests.support.kapi.kinds.valid import STORED

__all__ = ['cache']
ON_OAK = {'authentication.kubernetes.io/node-name': ('oak',)}
DRIVER = User('system:serviceaccount:tools:driver', extra=ON_OAK)
GPU = {'driver': 'gpu.example.com', 'pool': 'p', 'device': 'd'}
NIC = GPU | {'driver': 'nic.example.com'}
BIND = ('update', 'resource.k8s.io', 'resourceclaims/binding', '', '')


def reporting(verb, device=GPU):
    return verb, 'resource.k8s.io', 'resourceclaims/driver', 'shop', device['driver']


def on(*nodes):
    terms = [{'matchFields': [{'key': 'metadata.name', 'operator': 'In', 'values': [node]}]} for node in nodes]
    return {'allocation': {'nodeSelector': {'nodeSelectorTerms': terms}}}


async def refusal(cache, attributes, rights=()):
    """Why a write is refused; empty if it is admitted."""
    try:
        await DeviceRights(cache, Rights(attributes.user, rights), DEFAULT).validate(attributes)
    except InvalidObject as e:
        return str(e)
    return ''


def status_write(old, new, *, user=DRIVER, patches=False):
    claims = {'status': new}, {'status': old}
    options = WriteOptions(patches=patches)
    return Attributes('UPDATE', STORED['resourceclaims'], 'shop', 'c', *claims, user, 'status', request_options=options)


HERE = on('oak')
RESERVED = HERE | {'reservedFor': [{'name': 'web'}]}
REPORTED = HERE | {'devices': [GPU]}
ANYWHERE = reporting('arbitrary-node:update')
BESIDE = reporting('associated-node:update')


@pytest.mark.parametrize(('write', 'rights'), [
    (status_write({}, HERE), [BIND]),
    (status_write({}, HERE, patches=True), [('patch', *BIND[1:])]),
    (status_write(HERE, on('elm')), [BIND]),
    (status_write(REPORTED, {}), [BIND]),
    (status_write(HERE, RESERVED), [BIND]),
    (status_write(RESERVED, HERE), [BIND]),
    (status_write(HERE, REPORTED), [ANYWHERE]),
    (status_write(HERE, REPORTED), [BESIDE]),
    (status_write(HERE, REPORTED, patches=True), [reporting('associated-node:patch')]),
    (status_write(REPORTED, HERE), [BESIDE]),
    (status_write(REPORTED, HERE | {'devices': [GPU | {'data': {}}]}), [BESIDE]),
    (status_write(REPORTED, HERE | {'devices': [GPU | {'shareID': '1'}, GPU]}), [BESIDE]),
    (status_write(REPORTED, HERE | {'devices': [NIC, GPU]}), [reporting('associated-node:update', NIC)]),
    (status_write(REPORTED, HERE | {'devices': [NIC]}), [BESIDE, reporting('associated-node:update', NIC)]),
    (status_write({}, REPORTED), [BIND, BESIDE]),
    (status_write(REPORTED, REPORTED), []),
])  # fmt: skip
async def test_a_change_of_the_status_needs_each_of_its_rights_exactly(cache, write, rights):
    assert await refusal(cache, write, rights) == ''
    for right in rights:
        almost = {*rights, *near_misses(right)} - {right}
        assert f'requires resource="{right[2]}"' in await refusal(cache, write, almost)


async def test_a_right_to_bind_in_the_claims_namespace_is_not_enough(cache):
    in_shop = [(*BIND[:3], 'shop', name) for name in ('', 'c')]
    assert 'at the cluster scope' in await refusal(cache, status_write({}, HERE), in_shop)


@pytest.mark.parametrize(('user', 'allocated'), [
    (User('ada', extra=ON_OAK), HERE),
    (User('system:node:oak', ('system:nodes',), extra=ON_OAK), HERE),
    (User(DRIVER.name), HERE),
    (DRIVER, on('elm')),
    (DRIVER, on('oak', 'elm')),
    (DRIVER, {'allocation': {}}),
])  # fmt: skip
async def test_only_an_account_on_the_one_node_of_the_devices_is_associated_with_them(cache, user, allocated):
    write = status_write(allocated, allocated | {'devices': [GPU]}, user=user)
    assert 'verb="[arbitrary-node:update]" permission' in await refusal(cache, write, [BESIDE])
    assert await refusal(cache, write, [ANYWHERE]) == ''


def admin_writes(access):
    """The writes that ask for admin access or grant it, each in its second request or result."""
    spec = {'devices': {'requests': [{'exactly': {}}, {'exactly': {'adminAccess': access}}]}}
    results = [GPU, NIC | {'adminAccess': access}]
    return [
        Attributes('CREATE', STORED['resourceclaims'], 'shop', 'c', {'spec': spec}, None, DRIVER),
        Attributes('CREATE', STORED['resourceclaimtemplates'], 'shop', 'c', {'spec': {'spec': spec}}, None, DRIVER),
        status_write({}, {'allocation': {'devices': {'results': results}}}),
    ]


async def test_admin_access_needs_the_exact_label_on_the_claims_own_namespace(cache):
    async def refusals(writes, labels):
        await store(cache, 'namespaces/shop', {'metadata': {'labels': labels}})
        await cache.fresh()
        return [await refusal(cache, write, [BIND]) for write in writes]

    label = 'resource.kubernetes.io/admin-access'
    await store(cache, 'namespaces/tools', {'metadata': {'labels': {label: 'true'}}})
    assert await refusals(admin_writes(True), {label: 'true'}) == [''] * 3
    assert await refusals(admin_writes(False), {}) == [''] * 3
    for labels in ({}, {label: 'True'}, {label: ''}, {'admin-access': 'true'}):
        for why in await refusals(admin_writes(True), labels):
            assert '[1].adminAccess: Forbidden' in why, labels
    granted = admin_writes(True)[-1].obj['status']
    reserve = status_write(granted, granted | {'reservedFor': [{'name': 'web'}]})
    assert await refusals([reserve], {}) == [''], 'what was granted outlasts the label'
