"""A hub changes and deletes only its own copies, and only for a reason that it has confirmed."""

import asyncio
from unittest.mock import patch

import pytest

from kclient.api import Client
from kclient.errors import NotFound
from kclient.kubeconfig import load
from kcontrol.federation.copies import COPY_OF
from kcontrol.federation.member import Member
from kcontrol.federation.model import Ref
from kcore.contracts.federation import HUB_LABEL, POLICY_ANNOTATION
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES
from kcore.meta.objects import deleting, name_of, uid_of
from kubeling.cluster.federation import joining
from kubeling.testing import Cluster
from tests.support.federation.objects import policy
from tests.support.kcontrol.user import SIZE, User
from tests.support.plane import run_virtually
from tests.support.testing.objects import obj

MAP = Ref(CONFIGMAPS, 'default', 'a')


async def with_copy(plane, ref=MAP) -> Member:
    """Start a hub's writer for the plane's cluster, and let it make a copy there."""

    def ignore(*_):
        pass

    def namespace(_member, name):
        return {'metadata': {'name': name}}, False

    member = Member('m', plane.client('hub'), 'hub', on_copy=ignore, on_object=ignore, namespace=namespace)
    member.answers.set()
    plane.start(member.run())
    member.want(ref, ref.new({'annotations': {'version': '1'}}))
    await plane.until(lambda: member.copy(ref))
    return member


async def disown(user):
    await user.patch(CONFIGMAPS, 'a', metadata={'labels': {HUB_LABEL: None}})


async def replace(user, **meta):
    await user.delete(CONFIGMAPS, 'a')
    await user.make(CONFIGMAPS, 'a', meta)


async def replace_by_clone(user):
    """The new object has the marks of a copy of another."""
    await replace(user, labels={HUB_LABEL: 'hub'}, annotations={COPY_OF: 'configmaps/default/b'})


@pytest.mark.parametrize('change', [disown, replace, replace_by_clone])
@pytest.mark.parametrize('wanted', [None, MAP.new({'annotations': {'version': '2'}})], ids=['deletion', 'update'])
def test_an_object_that_stops_being_a_copy_just_before_a_write_arrives_is_left_alone(change, wanted):
    async def scenario(plane):
        user = User(plane)
        changed = []

        async def race():
            await change(user)
            changed.append(await user.get(CONFIGMAPS, 'a'))

        member = await with_copy(plane)
        plane.cluster.faults.add(verb=('patch', 'delete'), user_agent='hub', count=1, then=race)
        member.want(MAP, wanted)
        await asyncio.sleep(20)
        assert changed == [await user.get(CONFIGMAPS, 'a')]

    run_virtually(scenario)


def test_the_copy_of_a_namespace_is_never_deleted():
    async def scenario(plane):
        shop = Ref(NAMESPACES, '', 'shop')
        member = await with_copy(plane, shop)
        member.want(shop, None)
        await asyncio.sleep(5)
        assert await User(plane).has(NAMESPACES, 'shop')

    run_virtually(scenario)


@pytest.mark.kubeling
async def test_a_copy_goes_once_a_read_finds_no_template_or_its_placement_has_changed_unless_it_is_a_claim():
    names = ['deleted', 'kept', 'moved', 'recreated', 'unserved']
    kinds = [{'apiVersion': 'v1', 'kind': kind} for kind in ('ConfigMap', 'PersistentVolumeClaim')]

    async def copies():
        await hub.clock.advance('20s')  # longer than the pause before a retry
        found = [*await member.list('cm'), *await member.list('pvc')]
        return {name_of(one): uid_of(one) for one in found if not deleting(one)}

    async with Cluster(nodes=0, controllers=['federation']) as hub, Cluster(nodes=0, controllers=[]) as member:
        async with Client(load(member.kubeconfig, Env.real()), Env.real(), user_agent='test') as client:
            await joining.join(hub.client, client, 'm')
        await hub.apply(policy(*kinds), policy(kinds[0] | {'name': 'kept'}, name='z', preserveResourcesOnDeletion=True))
        await hub.apply(*(obj('ConfigMap', name) for name in names), obj('PersistentVolumeClaim', 'claim', spec=SIZE))
        before = await copies()
        assert list(before) == [*names, 'claim']

        # The cache shows three deletions, but not that one of the names is in use again.
        with hub.faults.add(verb='get', resource='configmaps', status=500):
            for name in ('deleted', 'kept', 'recreated'):
                await hub.delete(f'cm/{name}')
            assert await copies() == before
            held = hub.faults.add(watch='hold', resource='configmaps')
            await hub.apply(obj('ConfigMap', 'recreated'))
        del before['deleted']
        assert await copies() == before
        held.remove()
        assert await copies() == before

        await hub.delete('pp/web')
        assert await copies() == before
        for target in ('cm/moved', 'cm/recreated', 'pvc/claim'):
            await hub.patch(target, {'metadata': {'annotations': {POLICY_ANNOTATION: None}}})
        # An injected 404 names its object, unlike that for a kind which is not served.
        with patch('kcontrol.federation.propagation.read', side_effect=NotFound({'code': 404})):
            await hub.delete('cm/unserved')
            assert list(await copies()) == ['kept', 'unserved', 'claim']
