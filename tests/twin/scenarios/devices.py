"""Dynamic resource allocation. Each scenario has its own driver and class.

The scheduler of 1.34 tries pools and slices in a random order, so only one of them can serve a request. A request for
all devices fails on a node with any driver's incomplete pool, so it is kept to the first node.
"""

from typing import Any

from kcore.meta.devices import CLAIM_FINALIZER
from kcore.meta.objects import Obj, get_path
from tests.twin.scenarios.kubelet import HOST, ZONE
from tests.twin.scenarios.play import Play, scenario
from tests.twin.scenarios.scheduling import having, place

with_devices = scenario(gate='DynamicResourceAllocation')
ALL = {'allocationMode': 'All'}
MODELS = ('t4', 'a100', 't4', 'a100')


def driver(p: Play) -> str:
    return f'{p.namespace}.example.com'


def device(name: str, memory: str = '', more: Obj | None = None, **attributes: str | int | bool) -> Obj:
    kinds = {bool: 'bool', int: 'int', str: 'string'}
    typed = {k: {'version' if k == 'firmware' else kinds[type(v)]: v} for k, v in attributes.items()}
    capacity = {'capacity': {'memory': {'value': memory}}} if memory else {}
    return {'name': name, **({'attributes': typed} if typed else {}), **capacity, **(more or {})}


def gpus(count: int = 4) -> list[Obj]:
    """Devices that alternate between two models. Each two share a NUMA node."""
    return [device(f'gpu-{i}', f'{16 * (i + 1)}Gi', model=MODELS[i % 4], numa=i // 2) for i in range(count)]


async def publish(p: Play, devices: list[Obj], name: str = 'a', *, on: int | None = 0, **spec: Any) -> None:
    """Create a slice, by default the only one of the pool of the node `on`."""
    pool = {'name': name, 'generation': 1, 'resourceSliceCount': 1} | spec.pop('pool', {})
    where = {} if on is None else {'nodeName': p.nodes[on]}
    listed = {'devices': devices} if devices else {}
    await p.create(
        f'ResourceSlice/{p.namespace}-{name}', {'driver': driver(p), 'pool': pool, **listed, **where, **spec}
    )


def selectors(p: Play, *expressions: str) -> list[Obj]:
    """Build CEL device selectors.

    `A.` stands for the attributes of the scenario's driver, and `C.` for its capacities.
    """
    own = f'device.attributes["{driver(p)}"].', f'device.capacity["{driver(p)}"].'
    return [{'cel': {'expression': text.replace('A.', own[0]).replace('C.', own[1])}} for text in expressions]


async def device_class(p: Play, name: str = 'gpu', *expressions: str, **spec: Any) -> None:
    chosen = selectors(p, f'device.driver == "{driver(p)}"', *expressions)
    await p.create(f'DeviceClass/{p.namespace}-{name}', {'selectors': chosen, **spec})


async def offer(p: Play, devices: list[Obj] | None = None, **where: Any) -> None:
    """Publish devices and their class, and wait until the scheduler knows all that was created."""
    await device_class(p)
    await publish(p, gpus() if devices is None else devices, **where)
    await p.look()


def device_request(p: Play, *expressions: str, of: str = 'gpu', **more: Any) -> Obj:
    chosen = {'selectors': selectors(p, *expressions)} if expressions else {}
    return {'deviceClassName': f'{p.namespace}-{of}', **chosen, **more}


def spec_of_claim(requests: dict[str, Obj | list[Obj]], **more: Any) -> Obj:
    """Build a ResourceClaim's spec. A request given as a list holds alternatives, named `a`, `b` and `c`."""

    def request(name: str, one: Obj | list[Obj]) -> Obj:
        if isinstance(one, dict):
            return {'name': name, 'exactly': one}
        return {'name': name, 'firstAvailable': [{'name': 'abc'[i], **each} for i, each in enumerate(one)]}

    return {'devices': {'requests': [request(name, one) for name, one in requests.items()], **more}}


def using(*claims: str) -> Obj:
    return {'resourceClaims': [{'name': name, 'resourceClaimName': name} for name in claims]}


async def ask(
    p: Play, name: str, *requests: Obj | list[Obj], on: int | None = None, image: str = 'app', **more: Any
) -> None:
    """Create a claim with the requests `r0`, `r1`, …, and a pod of the same name that uses it."""
    await p.create(f'ResourceClaim/{name}', spec_of_claim({f'r{i}': one for i, one in enumerate(requests)}, **more))
    await place(p, name, image, on=on, **using(name))


def allocated(p: Play, name: str) -> list[Obj]:
    return get_path(p.get(f'ResourceClaim/{name}'), 'status.allocation.devices.results') or []


def same(p: Play, attribute: str, *requests: str) -> Obj:
    return {'matchAttribute': f'{driver(p)}/{attribute}', **({'requests': requests} if requests else {})}


def opaque(p: Play, text: str, *requests: str) -> Obj:
    return {
        'opaque': {'driver': driver(p), 'parameters': {'from': text}},
        **({'requests': requests} if requests else {}),
    }


@with_devices
async def devices_lead_a_pod_to_their_node(p: Play) -> None:
    await offer(p, on=2)
    await ask(p, 'one', device_request(p))
    await ask(p, 'elsewhere', device_request(p), on=0)


@with_devices
async def devices_run_out_and_come_back(p: Play) -> None:
    await offer(p, gpus(2))
    for name in ('first', 'second', 'third'):
        await ask(p, name, device_request(p))
    await p.look()
    await p.delete('Pod/first')
    await p.condition('Pod/third', 'Ready')


@with_devices
async def devices_are_released_by_a_finished_pod(p: Play) -> None:
    await offer(p, gpus(1))
    await ask(p, 'done', device_request(p), image='exit:0')
    await p.status('Pod/done', phase='Succeeded')
    await p.until('a deallocated claim', lambda: not allocated(p, 'done'))
    await p.look()
    await ask(p, 'next', device_request(p))


@with_devices
async def devices_are_counted_on_one_node(p: Play) -> None:
    await publish(p, gpus(2), 'b', on=1)
    await offer(p)
    await ask(p, 'five', device_request(p, count=5))
    await ask(p, 'three', device_request(p, count=3))
    await ask(p, 'two', device_request(p, count=2))


@with_devices
async def devices_are_selected_by_attributes(p: Play) -> None:
    kinds = [device(f'd{i}', model=MODELS[i], cores=i, fast=i == 0, firmware=f'1.{8 + i}.0') for i in range(4)]
    await offer(p, kinds)
    await ask(p, 'version', device_request(p, 'A.firmware.isGreaterThan(semver("1.10.0"))'))
    await ask(p, 'number', device_request(p, 'A.cores > 0', 'A.model == "t4"'))
    await ask(p, 'text', device_request(p, 'A.model.startsWith("a")'))
    await ask(p, 'truth', device_request(p, 'A.fast'))


@with_devices
async def devices_are_selected_by_capacity_and_other_domains(p: Play) -> None:
    await offer(p, [*gpus(), device('pci', '1Gi', {'attributes': {'pci.example.com/root': {'string': 'a'}}})])
    await ask(p, 'large', device_request(p, 'C.memory.compareTo(quantity("40Gi")) >= 0'))
    await ask(p, 'rooted', device_request(p, 'has(device.attributes["pci.example.com"].root)'))
    await ask(p, 'bound', device_request(p, 'cel.bind(m, A.?model.orValue(""), m == "a100" || m == "h100")'))


@with_devices
async def devices_that_match_appear_later(p: Play) -> None:
    await offer(p)
    await ask(p, 'new', device_request(p, 'A.model == "h100"'))
    await p.look()
    await p.patch(
        f'ResourceSlice/{p.namespace}-a', spec={'devices': [device('new', model='h100')], 'pool': {'generation': 2}}
    )
    await p.condition('Pod/new', 'Ready')


@with_devices
async def devices_lack_an_attribute_of_a_selector(p: Play) -> None:
    await offer(p, [*gpus(1), device('bare')])
    await ask(p, 'early', device_request(p, 'A.model == "t4"'))
    await ask(p, 'late', device_request(p, 'true', 'A.model == "t4"'))
    await device_class(p, 'faulty', 'A.speed > 1')
    await p.look()
    await ask(p, 'classed', device_request(p, of='faulty'))


@with_devices
async def devices_wait_for_their_class(p: Play) -> None:
    await offer(p)
    await ask(p, 'exact', device_request(p, of='big'))
    await ask(p, 'alternative', [device_request(p), device_request(p, of='never')])
    await p.look()
    await device_class(p, 'big', 'A.model == "a100"')
    await p.condition('Pod/exact', 'Ready')


@with_devices
async def devices_are_taken_all_or_not_at_all(p: Play) -> None:
    await offer(p)
    await ask(p, 'none', device_request(p, 'A.model == "h100"', **ALL), on=0)
    await ask(p, 'model', device_request(p, 'A.model == "a100"', **ALL), on=0)
    await ask(p, 'everything', device_request(p, **ALL), on=0)


@with_devices
async def devices_of_an_incomplete_pool(p: Play) -> None:
    await offer(p, gpus(1), pool={'name': 'both', 'resourceSliceCount': 2}, on=1)
    await ask(p, 'one', device_request(p), on=1)
    await p.look()
    await publish(p, [device('late')], 'b', pool={'name': 'both', 'resourceSliceCount': 2}, on=1)
    await p.condition('Pod/one', 'Ready')


@scenario(gate='DynamicResourceAllocation', alone=True)
async def devices_of_a_faulty_pool_end_the_search(p: Play) -> None:
    await offer(p, pool={'name': 'both', 'resourceSliceCount': 2})
    await ask(p, 'everything', device_request(p, **ALL), on=0)
    await p.look()
    await p.delete('Pod/everything')
    await publish(p, gpus(1), 'b', pool={'name': 'both', 'resourceSliceCount': 2})
    await p.look()
    await ask(p, 'one', device_request(p), on=0)


@with_devices
async def devices_of_an_older_generation_do_not_count(p: Play) -> None:
    await publish(p, [device('new')], 'b', pool={'name': 'a', 'generation': 2})
    await offer(p)
    await ask(p, 'first', device_request(p))
    await ask(p, 'second', device_request(p))


@with_devices
async def devices_agree_in_an_attribute(p: Play) -> None:
    await offer(p, gpus(6))
    await ask(p, 'one', device_request(p))
    await ask(p, 'pair', device_request(p, count=2), constraints=[same(p, 'numa')])
    await ask(p, 'three', device_request(p, count=3), constraints=[same(p, 'numa')])
    await ask(p, 'unknown', device_request(p), constraints=[same(p, 'rack')])


@with_devices
async def devices_agree_only_for_some_requests(p: Play) -> None:
    await offer(p, gpus(6))
    requests = device_request(p), device_request(p), device_request(p, 'C.memory.isGreaterThan(quantity("80Gi"))')
    await ask(p, 'trio', *requests, constraints=[same(p, 'numa', 'r0', 'r2'), same(p, 'model', 'r1', 'r2')])


@with_devices
async def devices_cannot_all_be_taken_under_a_constraint(p: Play) -> None:
    await offer(p)
    await ask(p, 'everything', device_request(p, **ALL), on=0, constraints=[same(p, 'numa')])


@with_devices
async def devices_are_left_for_a_later_request(p: Play) -> None:
    await offer(p)
    await ask(
        p, 'four', device_request(p, count=2), device_request(p, 'A.numa == 0'), device_request(p, 'A.model == "t4"')
    )


@with_devices
async def devices_are_left_for_another_claim_of_the_pod(p: Play) -> None:
    await offer(p, gpus(2))
    for name, wanted in (
        ('any', device_request(p)),
        ('small', device_request(p, 'A.model == "t4"')),
        ('more', device_request(p)),
    ):
        await p.create(f'ResourceClaim/{name}', spec_of_claim({'r': wanted}))
    await p.look()
    await place(p, 'greedy', **using('any', 'small', 'more'))
    await p.look()
    await p.delete('Pod/greedy')
    await place(p, 'modest', **using('any', 'small'))


@with_devices
async def devices_of_the_first_available_alternative(p: Play) -> None:
    await offer(p)
    for name in ('first', 'second', 'third', 'fourth'):
        await ask(
            p,
            name,
            [
                device_request(p, 'A.model == "h100"'),
                device_request(p, 'A.model == "a100"'),
                device_request(p, count=2),
            ],
        )


@with_devices
async def devices_of_an_alternative_give_way(p: Play) -> None:
    await offer(p, gpus(6))
    await ask(
        p, 'crowded', [device_request(p, 'A.numa == 0', count=2), device_request(p)], device_request(p, 'A.numa == 0')
    )
    await ask(
        p,
        'constrained',
        [device_request(p, count=3), device_request(p, count=2)],
        constraints=[same(p, 'numa', 'r0/a')],
    )


@with_devices
async def devices_in_use_are_open_to_an_administrator(p: Play) -> None:
    await p.patch(f'Namespace/{p.namespace}', metadata={'labels': {'resource.kubernetes.io/admin-access': 'true'}})
    await offer(p, gpus(2))
    await ask(p, 'user', device_request(p))
    await ask(p, 'monitor', device_request(p, adminAccess=True, **ALL), on=0)
    await ask(p, 'twice', device_request(p, adminAccess=True), device_request(p, adminAccess=True))
    await ask(p, 'other', device_request(p))


@with_devices
async def devices_get_the_configuration_of_class_and_claim(p: Play) -> None:
    await device_class(p, 'tuned', config=[opaque(p, 'class 1'), opaque(p, 'class 2')])
    await offer(p)
    config = [opaque(p, 'all'), opaque(p, 'one', 'r1'), opaque(p, 'two', 'r0', 'r2')]
    await ask(
        p, 'tuned', device_request(p, of='tuned'), device_request(p), device_request(p, of='tuned'), config=config
    )


@with_devices
async def devices_get_the_configuration_of_their_alternative(p: Play) -> None:
    for name in ('rare', 'usual'):
        await device_class(p, name, config=[opaque(p, name)])
    await offer(p)
    config = [opaque(p, 'parent', 'r0'), opaque(p, 'unused', 'r0/a'), opaque(p, 'used', 'r0/b')]
    await ask(p, 'tuned', [device_request(p, of='rare', count=5), device_request(p, of='usual')], config=config)


@with_devices
async def devices_on_the_network_are_reached_from_some_nodes(p: Play) -> None:
    terms = {'nic': having(ZONE, 'shared-a'), 'disk': having(HOST, *p.nodes[1:])}
    await device_class(p)
    for name, term in terms.items():
        await publish(
            p,
            [device(f'{name}-{i}', kind=name) for i in range(2)],
            name,
            on=None,
            nodeSelector={'nodeSelectorTerms': [term]},
        )
    await p.look()
    await ask(p, 'both', device_request(p, 'A.kind == "nic"'), device_request(p, 'A.kind == "disk"'))
    await ask(p, 'far', device_request(p, 'A.kind == "nic"'), on=2)
    await ask(p, 'near', device_request(p, 'A.kind == "nic"'), on=0)


@with_devices
async def devices_for_all_nodes_are_shared_across_nodes(p: Play) -> None:
    await offer(p, gpus(1), on=None, allNodes=True, pool={'name': 'net'})
    await ask(p, 'shared', device_request(p), on=0)
    await place(p, 'second', on=2, **using('shared'))
    await p.look()
    await p.delete('Pod/shared')
    await p.gone('Pod/shared')


@with_devices
async def devices_of_a_shared_claim_draw_its_other_pods(p: Play) -> None:
    await publish(p, gpus(), 'b', on=2)
    await offer(p)
    await ask(p, 'shared', device_request(p), on=2)
    await place(p, 'drawn', **using('shared'))
    await place(p, 'held', on=0, **using('shared'))


@with_devices
async def devices_of_an_unused_claim_are_allocated_anew(p: Play) -> None:
    await publish(p, gpus(1), 'b', on=1)
    await offer(p, gpus(1))
    await p.create(
        'ResourceClaim/moved', spec_of_claim({'r': device_request(p)}), meta={'finalizers': [CLAIM_FINALIZER]}
    )
    results = [{'request': 'r', 'driver': driver(p), 'pool': 'a', 'device': 'gpu-0'}]
    there = {'nodeSelectorTerms': [having(HOST, p.nodes[0])]}
    await p.patch(
        'ResourceClaim/moved', 'status', status={'allocation': {'devices': {'results': results}, 'nodeSelector': there}}
    )
    await p.look()
    await place(p, 'moved', on=1, **using('moved'))
    await p.condition('Pod/moved', 'Ready')


@with_devices
async def devices_come_from_a_template_for_each_pod(p: Play) -> None:
    await p.create('ResourceClaimTemplate/gpu', {'spec': spec_of_claim({'r': device_request(p)})})
    await offer(p, gpus(2))
    for name in ('first', 'second', 'third'):
        await place(p, name, resourceClaims=[{'name': 'gpu', 'resourceClaimTemplateName': 'gpu'}])
    await p.look()
    await p.delete('Pod/second')
    await p.condition('Pod/third', 'Ready')
    await p.count('ResourceClaim', 2)


@with_devices
async def devices_wait_until_the_claim_exists(p: Play) -> None:
    await offer(p)
    await p.pod('early', **using('late'))
    await p.look()
    await p.create('ResourceClaim/late', spec_of_claim({'r': device_request(p)}))
    await p.condition('Pod/early', 'Ready')


@with_devices
async def devices_number_from_none_to_thirty_two(p: Play) -> None:
    await offer(p, [device(f'd{i}') for i in range(40)])
    await ask(p, 'none', on=0)
    await ask(p, 'too-many', device_request(p, count=20), device_request(p, count=13))
    await ask(p, 'fewer', device_request(p, count=20), [device_request(p, count=13), device_request(p, count=12)])


@scenario(gate='DRAConsumableCapacity')
async def devices_are_shared_by_capacity(p: Play) -> None:
    policy = {'default': '2Gi', 'validRange': {'min': '1Gi', 'step': '1Gi', 'max': '6Gi'}}
    capacity = {'memory': {'value': '10Gi', 'requestPolicy': policy}}
    await offer(p, [device('big', more={'allowMultipleAllocations': True, 'capacity': capacity})])
    await ask(p, 'default', device_request(p))
    for name, amount in (('rounded', '2500Mi'), ('beyond', '7Gi'), ('rest', '5Gi'), ('late', '1')):
        await ask(p, name, device_request(p, capacity={'requests': {'memory': amount}}))


@scenario(gate='DRAConsumableCapacity')
async def devices_differ_in_an_attribute(p: Play) -> None:
    await offer(p)
    await ask(
        p, 'apart', device_request(p), device_request(p), constraints=[{'distinctAttribute': f'{driver(p)}/numa'}]
    )
    await ask(p, 'roomy', device_request(p, capacity={'requests': {'memory': '50Gi'}}))


async def _report(p: Play, claim: str, condition: str) -> None:
    await p.until(f'an allocation of {claim}', lambda: allocated(p, claim))
    await p.look()
    conditions = [
        {**p.kubelet.condition(condition, 'True'), 'reason': 'Test', 'message': 'told', 'lastHeartbeatTime': None}
    ]
    status = {key: allocated(p, claim)[0][key] for key in ('driver', 'pool', 'device')}
    await p.patch(f'ResourceClaim/{claim}', 'status', status={'devices': [{**status, 'conditions': conditions}]})


@scenario(gate='DRADeviceBindingConditions')
async def devices_are_attached_before_the_pod_is_bound(p: Play) -> None:
    late = {'bindsToNode': True, 'bindingConditions': ['Attached'], 'bindingFailureConditions': ['Broken']}
    await offer(p, [device('far', more=late)])
    await p.create('ResourceClaim/far', spec_of_claim({'r': device_request(p)}))
    await p.pod('far', **using('far'))
    await _report(p, 'far', 'Attached')
    await p.condition('Pod/far', 'Ready')


@scenario(gate='DRAExtendedResource')
async def devices_back_an_extended_resource(p: Play) -> None:
    resource = f'{driver(p)}/gpu'
    await device_class(p, 'named', extendedResourceName=resource)
    await offer(p, gpus(3), on=1)
    for name in ('first', 'second'):
        await place(p, name, container={'resources': {'limits': {resource: '2'}}})
    await p.look()
    await p.delete('Pod/first')
    await p.condition('Pod/second', 'Ready')
