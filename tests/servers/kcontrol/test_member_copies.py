"""What a federation's hub writes into one member, and what it leaves alone there."""

import asyncio

import pytest

from kcontrol.federation import copies
from kcontrol.federation.member import FOREIGN, Member
from kcontrol.federation.model import Ref
from kcore.contracts.federation import HUB_LABEL
from kcore.contracts.programs import ENFORCE_LABEL
from kcore.meta.gvk import CONFIGMAPS, NAMESPACES, Resource
from kcore.meta.objects import labels_of

OURS = Ref(CONFIGMAPS, 'shop', 'ours')
THEIRS = Ref(CONFIGMAPS, 'default', 'theirs')


@pytest.fixture
async def member(plane):
    """A member of the hub `hub`. The labels of all the hub's namespaces are `member.labels`."""

    def namespace(member, name):
        return {'metadata': {'name': name, 'labels': made.labels}}, False

    made = Member('a', plane.admin, 'hub', on_copy=lambda *_: None, on_object=lambda *_: None, namespace=namespace)
    made.labels = {}
    made.answers.set()
    plane.start(made.run())
    return made


async def want(member, ref, **data):
    member.want(ref, ref.new(data=data) if data else None)
    await asyncio.sleep(20)


async def test_a_copy_is_created_with_its_namespace_changed_and_deleted_without_it(member, admin, exists):
    member.labels = {ENFORCE_LABEL: 'baseline'}
    await want(member, OURS, k='1', old='1')
    assert (
        labels_of(await admin.get(NAMESPACES, 'shop')).items() >= {ENFORCE_LABEL: 'baseline', HUB_LABEL: 'hub'}.items()
    )
    await admin.patch(CONFIGMAPS, 'ours', {'data': {'added': '1'}}, 'shop')
    member.labels = {ENFORCE_LABEL: 'restricted'}
    member.want(OURS, OURS.new(data={'k': '2'}))
    assert not member.is_current(OURS)
    await asyncio.sleep(20)
    assert (member.is_current(OURS), member.copy(OURS)['data']) == (True, {'k': '2', 'added': '1'})
    assert labels_of(await admin.get(NAMESPACES, 'shop'))[ENFORCE_LABEL] == 'restricted'

    await admin.patch(NAMESPACES, 'shop', {'metadata': {'labels': {ENFORCE_LABEL: 'privileged'}}})
    await asyncio.sleep(1)
    assert labels_of(await admin.get(NAMESPACES, 'shop'))[ENFORCE_LABEL] == 'restricted'

    member.answers.clear()
    await want(member, OURS)
    assert await exists(admin, CONFIGMAPS, 'ours', 'shop')
    member.answers.set()
    await want(member, Ref(NAMESPACES, '', 'shop'))
    assert not await exists(admin, CONFIGMAPS, 'ours', 'shop')
    assert 'deletionTimestamp' not in (await admin.get(NAMESPACES, 'shop'))['metadata']


async def test_an_object_of_the_member_is_neither_changed_nor_deleted_even_with_the_marks_of_a_copy(member, admin):
    marks = copies.marked(OURS, THEIRS.new(data={'k': 'theirs'}), 'hub')
    theirs = await admin.create(CONFIGMAPS, marks)
    await want(member, THEIRS, k='ours')
    assert (member.errors, member.copy(THEIRS)) == ({THEIRS: FOREIGN}, None)
    await want(member, THEIRS)
    assert await admin.get(CONFIGMAPS, 'theirs', 'default') == theirs


async def test_a_copy_waits_for_a_strict_namespace_and_for_its_kind_and_says_so(member, admin):
    member.labels = {ENFORCE_LABEL: 'baseline'}
    widget = Ref(Resource('example.com', 'v1', 'widgets', 'Widget'), 'default', 'w')
    await want(member, THEIRS, k='1')
    assert 'enforces privileged there, but baseline on the hub' in member.errors[THEIRS]
    assert member.copy(THEIRS) is None
    await admin.patch(NAMESPACES, 'default', {'metadata': {'labels': member.labels}})
    await want(member, widget, k='1')
    assert member.errors == {widget: 'it does not serve Widget in example.com/v1'}
    assert member.is_current(THEIRS)


async def test_an_imported_object_creates_no_namespace(member, admin, exists):
    member.want(OURS, OURS.new({'annotations': {copies.IMPORT_KEY: 'shop/ours'}}))
    await asyncio.sleep(1)
    assert member.errors == {OURS: 'namespaces "shop" not found'}
    assert not await exists(admin, NAMESPACES, 'shop')
