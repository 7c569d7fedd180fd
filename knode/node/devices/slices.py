"""The ResourceSlices of a node's declared devices. Pure. Source: k8s.io/api/resource/v1."""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from decimal import Decimal

import orjson

from kcore.meta import quantity
from kcore.meta.objects import Obj, annotations_of, name_of, spec_of, uid_of
from knode.node.devices.declared import Device, Version
from knode.node.naming import short_hash

DIGEST = 'kubeling.dev/pool-digest'
"""The annotation by which a slice is known to be current. Other changes of it, such as a taint, are left alone."""
DEVICES_MAX = 64
COUNTER_SETS_MAX = 8
"""The most devices and counter sets of one slice. Slices with taints or counters may not have more."""
_TYPES = {bool: 'bool', int: 'int', str: 'string'}


def wanted(node: Obj, devices: Iterable[Device], labels: Mapping[str, str], present: Collection[Obj]) -> list[Obj]:
    """The slices that a node should have. A pool that differs from its `present` slices gets a new generation."""
    pools: dict[tuple[str, str], list[Device]] = defaultdict(list)
    for device in devices:
        pools[device.driver, device.pool].append(device)
    owner = {'apiVersion': 'v1', 'kind': 'Node', 'name': name_of(node), 'uid': uid_of(node), 'controller': True}
    slices = []
    for (driver, pool), members in pools.items():
        contents = list(_contents(members))
        digest = short_hash(orjson.dumps([owner, contents]).decode())
        generations = (
            spec['pool']['generation'] + (0 if annotations_of(part).get(DIGEST) == digest else 1)
            for part in present
            if (spec := spec_of(part))['driver'] == driver and spec['pool']['name'] == pool
        )
        about = {'name': pool, 'generation': max(generations, default=1), 'resourceSliceCount': len(contents)}
        prefix = f'{name_of(node)[:160].rstrip(".")}-{driver}-{short_hash(f"{driver}/{pool}")[:5]}'
        for number, content in enumerate(contents):
            metadata = {'labels': dict(labels), 'annotations': {DIGEST: digest}, 'ownerReferences': [owner]}
            spec = {'driver': driver, 'nodeName': name_of(node), 'pool': about, **content}
            slices.append({'metadata': {'name': f'{prefix}-{number}', **metadata}, 'spec': spec})
    return slices


def is_current(present: Obj, desired: Obj) -> bool:
    return annotations_of(present).get(DIGEST) == annotations_of(desired)[DIGEST] and (
        spec_of(present)['pool'] == spec_of(desired)['pool']
    )


def _contents(devices: list[Device]) -> Iterator[Obj]:
    divided = [one for one in devices if one.group.partitions and one.parts == 1]
    for key, listed, size in (
        ('devices', [*map(_described, devices)], DEVICES_MAX),
        ('sharedCounters', [{'name': one.whole, 'counters': _slots(one)} for one in divided], COUNTER_SETS_MAX),
    ):
        yield from ({key: listed[start : start + size]} for start in range(0, len(listed), size))


def _described(device: Device) -> Obj:
    group = device.group
    attributes = {'index': device.index, **({'parts': device.parts} if group.partitions else {}), **group.attributes}
    described: Obj = {
        'name': device.name,
        'attributes': {
            name: value.model_dump() if isinstance(value, Version) else {_TYPES[type(value)]: value}
            for name, value in attributes.items()
        },
        'capacity': {name: {'value': _divided(amount, device.parts)} for name, amount in group.capacity.items()},
    }
    if group.shared:
        described['allowMultipleAllocations'] = True
    if group.partitions:
        described['consumesCounters'] = [{'counterSet': device.whole, 'counters': _slots(device)}]
    return described


def _slots(device: Device) -> Obj:
    """The amount that a device consumes of the counter shared by a whole device and all its partitions."""
    return {'slots': {'value': str(math.lcm(*device.group.partitions) // device.parts)}}


def _divided(amount: str, parts: int) -> str:
    return (
        amount if parts == 1 else quantity.format(Decimal(quantity.value(amount) // parts), quantity.format_of(amount))
    )
