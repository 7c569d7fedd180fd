"""ServiceCIDRs that users add: the API server's allocation, and the controller's condition and finalizer."""

import asyncio
from ipaddress import ip_address, ip_network

import pytest

from kclient.errors import Invalid, ServerFailed
from kcore.meta.gvk import SERVICECIDRS, SERVICES
from kcore.meta.objects import get_condition


async def add_range(admin, name: str, cidr: str) -> None:
    await admin.create(SERVICECIDRS, {'metadata': {'name': name}, 'spec': {'cidrs': [cidr]}})


async def address(admin, name: str, **spec) -> str:
    service = {'metadata': {'name': name, 'namespace': 'default'}, 'spec': {'ports': [{'port': 80}], **spec}}
    return (await admin.create(SERVICES, service))['spec']['clusterIP']


async def state(admin, name: str) -> tuple[str, str]:
    await asyncio.sleep(1)
    ready = get_condition(await admin.get(SERVICECIDRS, name), 'Ready')
    return ready['status'], ready['reason']


async def test_services_get_addresses_of_an_added_range_on_request_or_when_the_own_one_is_deleted(admin, controllers):
    await controllers('servicecidr')
    with pytest.raises(Invalid, match='not in the valid range'):
        await address(admin, 'early', clusterIP='10.7.0.2')
    await add_range(admin, 'more', '10.7.0.0/30')
    await add_range(admin, 'other-family', 'fd00::/64')
    assert await state(admin, 'more') == ('True', '')
    assert await address(admin, 'chosen', clusterIP='10.7.0.2') == '10.7.0.2'
    [own] = (await admin.get(SERVICECIDRS, 'kubernetes'))['spec']['cidrs']
    assert ip_address(await address(admin, 'usual')) in ip_network(own)

    await admin.delete(SERVICECIDRS, 'kubernetes')
    assert await state(admin, 'kubernetes') == ('False', 'Terminating')
    assert await address(admin, 'moved') == '10.7.0.1'
    with pytest.raises(ServerFailed, match='range is full'):
        await address(admin, 'last')


async def test_a_deleted_range_stays_until_no_service_needs_it(admin, controllers, exists):
    await controllers('servicecidr')
    for name, cidr in (('left', '10.7.0.0/24'), ('covered', '10.8.0.0/24')):
        await add_range(admin, name, cidr)
        assert await state(admin, name) == ('True', '')
        await address(admin, name, clusterIP=str(ip_network(cidr)[5]))
        await admin.delete(SERVICECIDRS, name)
    await asyncio.sleep(15)
    assert [await state(admin, name) for name in ('left', 'covered')] == [('False', 'Terminating')] * 2
    with pytest.raises(Invalid, match='not in the valid range'):
        await address(admin, 'late', clusterIP='10.7.0.6')
    await admin.delete(SERVICES, 'left', 'default')
    await add_range(admin, 'wider', '10.8.0.0/16')
    await asyncio.sleep(1)
    assert [await exists(admin, SERVICECIDRS, name) for name in ('left', 'covered')] == [None, None]


async def test_a_range_with_reserved_addresses_gives_none_and_does_not_become_ready(admin, controllers):
    await add_range(admin, 'localhost', '127.0.0.0/24')
    await add_range(admin, 'pods', '10.0.0.0/8')
    with pytest.raises(Invalid, match='not in the valid range'):
        await address(admin, 'a', clusterIP='127.0.0.1')
    await controllers('servicecidr', cluster_cidr='10.244.0.0/16')
    assert [await state(admin, name) for name in ('localhost', 'pods')] == [('False', 'Reserved')] * 2
    with pytest.raises(Invalid, match='not in the valid range'):
        await address(admin, 'b', clusterIP='10.244.0.5')


async def test_an_unused_range_is_released_after_ten_seconds_and_keeps_the_finalizers_of_others(admin, controllers):
    await controllers('servicecidr')
    await admin.create(
        SERVICECIDRS,
        {'metadata': {'name': 'held', 'finalizers': ['example.com/x']}, 'spec': {'cidrs': ['10.7.0.0/24']}},
    )
    assert await state(admin, 'held') == ('True', '')
    await admin.delete(SERVICECIDRS, 'held')
    await asyncio.sleep(8)
    assert len((await admin.get(SERVICECIDRS, 'held'))['metadata']['finalizers']) == 2
    await asyncio.sleep(3)
    assert (await admin.get(SERVICECIDRS, 'held'))['metadata']['finalizers'] == ['example.com/x']
