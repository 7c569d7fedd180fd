"""A write keeps a Service's ports and its share of a quota if it is stored or may be, and gives them back otherwise."""

import socket
from functools import partial

import pytest

from kapi.errors import AlreadyExists, Forbidden, InternalError, InvalidObject
from kapi.registry.addresses import PORTS, ServiceAddresses
from kapi.storage.base import StorageFull, StorageUnavailable, ValueTooLarge
from tests.support.kapi.registry import HELD, Objects, status_write, write


@pytest.fixture
def services(registry, cache, env):
    registry.hooks['services'] = ServiceAddresses(cache, env, '10.96.0.0/24', range(30000, 30010))
    return Objects(registry, 'services')


def on(*node_ports):
    return {'type': 'NodePort', 'ports': [{'name': f'p{n}', 'port': n, 'nodePort': n} for n in node_ports]}


async def taken(cache):
    return [int(item.key.removeprefix(PORTS)) for item in (await cache.list(PORTS)).items]


async def fail(error):
    raise error


@pytest.mark.parametrize('verb', ['create', 'update'])
@pytest.mark.parametrize(('place', 'error', 'is_kept'), [
    ('admission', Forbidden, False),
    ('admission', StorageUnavailable, False),
    ('store', StorageFull, False),
    ('store', ValueTooLarge, False),
    ('store', StorageUnavailable, True),
])  # fmt: skip
async def test_a_failed_write_keeps_its_reservations_only_if_its_outcome_is_unknown(
    services, cache, reviewer, monkeypatch, *, verb, place, error, is_kept
):
    async def fail_when_sent(key, value, **options):
        if not key.startswith('/registry/services/'):
            return await send(key, value, **options)
        if verb == 'update':
            await value(await cache.storage.get(key))
        raise error('failed')

    if verb == 'update':
        await services.create()
    reviewer.shares = 0
    send = getattr(cache.storage, verb)
    if place == 'admission':
        reviewer.steps = [partial(fail, error('failed'))]
    else:
        monkeypatch.setattr(cache.storage, verb, fail_when_sent)
    with pytest.raises(error):
        await getattr(services, verb)(spec=on(30001))
    assert (await taken(cache), reviewer.shares) == (([30001], 1) if is_kept else ([], 0))


async def test_a_create_of_a_taken_name_gives_back_its_own_port(services, cache, reviewer):
    await services.create(spec=on(30001))
    with pytest.raises(AlreadyExists):
        await services.create(spec=on(30002))
    assert (await taken(cache), reviewer.shares) == ([30001], 1)


async def test_an_update_exchanges_only_the_ports_that_differ_and_a_dry_run_none(services, cache):
    await services.create(spec=on(30001, 30002))
    await services.update(how=write(dry_run=True), spec=on(30002, 30003))
    assert await taken(cache) == [30001, 30002]
    await services.update(spec=on(30002, 30003))
    assert await taken(cache) == [30002, 30003]


async def test_a_deletion_frees_the_ports_and_a_dry_run_does_not(services, cache):
    await services.create(spec=on(30001))
    await services.delete(dry_run=True)
    assert await taken(cache) == [30001]
    await services.delete()
    assert await taken(cache) == []


@pytest.mark.parametrize('how', [write, status_write])
async def test_the_removal_of_the_last_finalizer_frees_the_ports_and_takes_no_new_one(services, cache, how):
    await services.create(HELD, spec=on(30001))
    await services.delete()
    assert await taken(cache) == [30001]
    await services.update({'finalizers': []}, how(), spec=on(30002))
    assert await taken(cache) == []


@pytest.mark.parametrize(('spec', 'refused'), [
    ({'ipFamilies': ['IPv6']}, r'ipFamilies\[0\].*not configured'),
    ({'ipFamilies': ['IPv6'], 'sessionAffinity': 'Sticky'}, r'ipFamilies\[0\].*not configured'),
    ({'ipFamilies': ['IPv5']}, r'ipFamilies\[0\]: Unsupported value'),
    ({'clusterIP': 'nowhere'}, r'clusterIPs\[0\].*must be a valid IP'),
])  # fmt: skip
async def test_a_service_is_refused_for_malformed_addresses_first_and_then_for_a_missing_family(
    services, spec, refused
):
    with pytest.raises(InvalidObject, match=refused):
        await services.create(spec=on(30001) | spec)


async def test_an_update_gets_an_ip_family_and_a_status_write_allocates_nothing(services, registry, cache):
    hooks = registry.hooks.pop('services')
    await services.create(spec={'type': 'LoadBalancer', 'ports': [{'port': 80}]})
    registry.hooks['services'] = hooks
    spec = (await services.update(how=status_write()))['spec']
    assert (spec.get('ipFamilies'), await taken(cache)) == (None, [])
    assert (await services.update())['spec']['ipFamilies'] == ['IPv4']


@pytest.mark.parametrize(('cidr', 'given'), [
    ('10.96.0.0/29', [f'10.96.0.{n}' for n in range(2, 7)]), ('10.96.0.0/30', ['10.96.0.2']), ('10.96.0.0/31', []),
])  # fmt: skip
async def test_a_range_gives_each_address_once_but_its_ends_and_that_of_the_api_server(
    services, registry, cache, env, *, cidr, given
):
    registry.hooks['services'] = ServiceAddresses(cache, env, cidr, range(30000, 30010))
    created = [await services.create({'name': f's{n}'}) for n in range(len(given))]
    assert sorted(service['spec']['clusterIP'] for service in created) == given
    with pytest.raises(InternalError, match='range is full'):
        await services.create()


@pytest.fixture
def foreign_port(services, registry, cache, env):
    """The only node port of the range, at which another program of the node's machine listens."""
    with socket.create_server(('127.0.0.1', 0)) as program:
        port = program.getsockname()[1]
        registry.hooks['services'] = ServiceAddresses(cache, env, '10.96.0.0/24', range(port, port + 1), '127.0.0.1')
        yield port


async def test_a_node_port_at_which_another_program_listens_is_neither_picked_nor_given(services, cache, foreign_port):
    with pytest.raises(InternalError, match='range is full'):
        await services.create(spec={'type': 'NodePort', 'ports': [{'port': 80}]})
    with pytest.raises(InvalidObject, match="already allocated to another program of the node's machine"):
        await services.create(spec=on(foreign_port))
    assert await taken(cache) == []


async def test_a_stored_service_gets_no_address_of_a_family_without_a_range(cache, env):
    service = {'metadata': {'name': 'a', 'namespace': 'shop'}, 'spec': {'ipFamilies': ['IPv4', 'IPv6']}}
    await ServiceAddresses(cache, env, '10.96.0.0/30', range(30000, 30010)).claim(service, None, dry_run=False)
    assert service['spec']['clusterIPs'] == ['10.96.0.2']
