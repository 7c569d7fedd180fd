"""Short forms of the objects of dynamic resource allocation."""

from kcore.meta.objects import Obj

DRIVER = 'gpu.io'
VERSION = 'resource.k8s.io/v1'
ALL = {'allocationMode': 'All'}


def device(name: str, more: Obj | None = None, **attributes: str | int) -> Obj:
    typed = {key: {'int' if isinstance(value, int) else 'string': value} for key, value in attributes.items()}
    return {'name': name, **({'attributes': typed} if typed else {}), **(more or {})}


def gpus(count: int) -> list[Obj]:
    """Devices g0, g1, … of the models a and b in turn. Each two share a NUMA node."""
    return [device(f'g{i}', model='ab'[i % 2], numa=i // 2) for i in range(count)]


def device_slice(devices: list[Obj], node: str = 'n', *, name: str = '', pool: Obj | None = None, **spec) -> Obj:
    pool = {'name': node or 'net', 'generation': 1, 'resourceSliceCount': 1, **(pool or {})}
    spec = {'driver': DRIVER, 'pool': pool, **({'nodeName': node} if node else {}), **spec}
    if 'sharedCounters' not in spec or devices:  # even an empty list is refused beside counters
        spec['devices'] = devices
    return _make('ResourceSlice', name or pool['name'], spec)


def device_class(name: str = 'gpu', **spec) -> Obj:
    return _make('DeviceClass', name, spec)


def taint_rule(**selector: str) -> Obj:
    return _make(
        'DeviceTaintRule', 'rule', {'deviceSelector': selector, 'taint': {'key': 'hot', 'effect': 'NoSchedule'}}
    )


def device_request(expression: str = '', *, of: str = 'gpu', **more) -> Obj:
    """A request. In the expression, `A.` stands for the driver's attributes."""
    selector = {'cel': {'expression': expression.replace('A.', f'device.attributes["{DRIVER}"].')}}
    return {'deviceClassName': of, **({'selectors': [selector]} if expression else {}), **more}


def claim(name: str, *wanted: Obj | list[Obj], **more) -> Obj:
    """A claim with the requests r0, r1, …. A list is one of alternatives, which are named a, b, …."""
    requests = [
        {'name': f'r{i}', 'exactly': one}
        if isinstance(one, dict)
        else {'name': f'r{i}', 'firstAvailable': [{'name': 'abc'[j], **each} for j, each in enumerate(one)]}
        for i, one in enumerate(wanted)
    ]
    return _make('ResourceClaim', name, {'devices': {'requests': requests, **more}}, namespace='default')


def same(attribute: str, *requests: str) -> Obj:
    return {'matchAttribute': f'{DRIVER}/{attribute}', **({'requests': list(requests)} if requests else {})}


def using(*claims: str) -> Obj:
    return {'resourceClaims': [{'name': name, 'resourceClaimName': name} for name in claims]}


def _make(kind: str, name: str, spec: Obj, **metadata: str) -> Obj:
    return {'apiVersion': VERSION, 'kind': kind, 'metadata': {'name': name, **metadata}, 'spec': spec}
