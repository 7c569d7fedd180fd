"""Claims of Service addresses that leaked, were lost, or are shared."""

from types import SimpleNamespace
from typing import Any

import orjson
import pytest

from kapi.loops import repair
from kapi.loops.repair import AddressRepair, by_right
from kapi.registry.addresses import PORTS, SERVICE_IP_PREFIX, SHOWN_IPS
from kapi.registry.own import OwnWrites

SERVICES = '/api/v1/namespaces/default/services'


def service(name: str, made: str = '2026-01-01T00:00:00Z') -> dict[str, Any]:
    return {'metadata': {'namespace': 'default', 'name': name, 'creationTimestamp': made}}


def test_a_shared_address_belongs_to_the_service_that_its_claim_names_or_else_the_oldest() -> None:
    old = service('b')
    new = service('a', '2026-01-02T00:00:00Z')
    assert by_right([new, old], {}) == [old, new]
    assert by_right([old, new], {'owner': 'default/a'}) == [new, old]


class Shop:
    """An API server with its address claims, on a clock that the test moves."""

    def __init__(self, world: Any, api: Any) -> None:
        self.cache = world.server.cache
        self.api = api
        self.now = 0.0
        clock = SimpleNamespace(monotonic=lambda: self.now, wall=world.server.env.clock.wall)
        self._repair = AddressRepair(OwnWrites(world.server.registry, clock), world.server.addresses)

    async def service(self, name: str, **spec: Any) -> Any:
        body = {'metadata': {'name': name}, 'spec': {'ports': [{'port': 80}], 'type': 'NodePort', **spec}}
        return (await self.api.post(SERVICES, body)).json

    async def repair(self, after_s: float = 0.0) -> None:
        self.now += after_s
        await self.cache.fresh()
        await self._repair.run_once()
        await self.cache.fresh()

    async def reasons(self) -> list[str]:
        return sorted(e['reason'] for e in (await self.api.get('/api/v1/namespaces/default/events')).json['items'])


@pytest.fixture
def shop(world: Any, api: Any) -> Shop:
    return Shop(world, api)


async def test_a_leaked_address_claim_is_released_once_no_request_can_still_use_it(shop: Shop) -> None:
    kept = await shop.service('kept')
    leaks = [f'{SERVICE_IP_PREFIX}127.96.7.7', f'{PORTS}30077']
    for key in leaks:
        await shop.cache.create(key, orjson.dumps({'metadata': {'name': 'x'}, 'owner': 'default/gone'}))
    await shop.repair()
    await shop.repair(119)  # docs/reference/guarantees.md grants a frozen server 120 s
    assert all(shop.cache.peek(key) for key in leaks)
    # The same address claimed anew by a request that is still under way: its time starts again.
    await shop.cache.delete(leaks[1])
    await shop.cache.create(leaks[1], orjson.dumps({'metadata': {'name': 'x'}, 'owner': 'default/coming'}))
    await shop.repair(2)
    assert [shop.cache.peek(key) is None for key in leaks] == [True, False]
    again = await shop.service('again', clusterIP='127.96.7.7')
    assert again['spec']['clusterIP'] == '127.96.7.7'
    assert shop.cache.peek(SERVICE_IP_PREFIX + kept['spec']['clusterIP'])


async def test_a_pass_compares_only_the_addresses_that_have_changed(shop, monkeypatch):
    await shop.service('old')
    await shop.repair()
    compared = []
    monkeypatch.setattr(repair, 'by_right', lambda services, _: compared.extend(services) or services)
    await shop.service('new', type='ClusterIP')
    for _ in range(2):
        await shop.repair()
    assert [one['metadata']['name'] for one in compared] == ['new']


async def test_a_lost_address_claim_is_restored_so_that_no_other_service_gets_the_address(shop: Shop) -> None:
    spec = (await shop.service('web'))['spec']
    keys = [SERVICE_IP_PREFIX + spec['clusterIP'], f'{PORTS}{spec["ports"][0]["nodePort"]}']
    for key in keys:
        await shop.cache.delete(key)
    await shop.repair()
    assert [shop.cache.peek(key).obj['owner'] for key in keys] == ['default/web'] * 2
    assert 'already allocated' in (await shop.service('thief', clusterIP=spec['clusterIP']))['message']
    assert await shop.reasons() == ['ClusterIPNotAllocated', 'PortNotAllocated']


async def test_a_refused_event_does_not_keep_other_addresses_from_their_repair(shop):
    spec = (await shop.service('web'))['spec']
    keys = [SERVICE_IP_PREFIX + spec['clusterIP'], f'{PORTS}{spec["ports"][0]["nodePort"]}']
    for key in keys:
        await shop.cache.delete(key)
    quota = {'metadata': {'name': 'q'}, 'spec': {'hard': {'count/events': '0'}}}
    assert (await shop.api.post('/api/v1/namespaces/default/resourcequotas', quota)).status == 201
    await shop.repair()
    assert await shop.reasons() == []
    assert all(map(shop.cache.peek, keys))


async def test_two_services_with_one_address_get_one_event_and_are_left_unchanged(shop: Shop) -> None:
    spec = (await shop.service('web'))['spec']
    for prefix in (SERVICE_IP_PREFIX, SHOWN_IPS):
        await shop.cache.delete(prefix + spec['clusterIP'])
    await shop.cache.fresh()
    second = await shop.service('second', clusterIP=spec['clusterIP'])
    for _ in range(3):
        await shop.repair()
    events = (await shop.api.get('/api/v1/namespaces/default/events')).json['items']
    assert [(e['reason'], e['involvedObject']['name']) for e in events] == [('ClusterIPAlreadyAllocated', 'web')]
    assert (await shop.api.get(f'{SERVICES}/second')).json['metadata'] == second['metadata']


async def test_a_service_of_an_earlier_release_gets_its_ip_address_without_an_event(shop: Shop) -> None:
    key = SHOWN_IPS + (await shop.service('web'))['spec']['clusterIP']
    await shop.cache.delete(key)
    await shop.repair()
    assert shop.cache.peek(key).obj['spec']['parentRef']['name'] == 'web'
    assert await shop.reasons() == []


async def test_the_repair_writes_nothing_in_a_healthy_cluster(shop: Shop) -> None:
    await shop.service('web')
    before = await shop.cache.current_revision()
    for _ in range(3):
        await shop.repair(repair.ORPHAN_S)
    assert await shop.cache.current_revision() == before
