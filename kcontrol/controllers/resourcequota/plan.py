"""What a namespace uses, by the names that a quota limits. Pure.

The arithmetic is shared with admission: `kcore/meta/quota.py`. Source: pkg/controller/resourcequota.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from decimal import Decimal

from kcore.meta import quantity
from kcore.meta.objects import Obj, name_of, spec_of
from kcore.meta.quota import (
    DEVICE_CLAIMS,
    DEVICE_CLASS,
    PLAIN,
    STORAGE_CLASS,
    Amounts,
    ExtendedDevices,
    in_scope,
    pending_of,
    usage_of,
)

Counted = Mapping[str, Iterable[Obj]]
"""A namespace's objects by resource name, such as `pods`, `services` or `deployments.apps`."""


def resource_of(name: str) -> str:
    """The resource that a quota's entry counts: `pods` for `requests.cpu`, `jobs.batch` for `count/jobs.batch`."""
    if name.startswith('count/'):
        return name.removeprefix('count/')
    if name in PLAIN:
        return name
    if name.startswith('services.'):
        return 'services'
    if name == 'requests.storage' or STORAGE_CLASS in name:
        return 'persistentvolumeclaims'
    return DEVICE_CLAIMS if name.endswith(DEVICE_CLASS) else 'pods'


def _is_counted(name: str, counted: Counted) -> bool:
    """Whether an entry has a usage. A kind that is not served has none, nor an extended resource without `requests.`"""
    resource = resource_of(name)
    is_unknown = resource == 'pods' and '/' in name and not name.startswith(('count/', 'requests.'))
    return resource in counted and not is_unknown


def used(quota: Obj, counted: Counted, extended: ExtendedDevices | None = None) -> dict[str, str]:
    """Compute a quota's `status.used`: the current usage of each resource that it limits."""
    hard = spec_of(quota).get('hard') or {}
    total: Amounts = {name: Decimal(0) for name in hard if _is_counted(name, counted)}
    formats: dict[str, quantity.Format] = {}
    for resource, objects in counted.items():
        for obj in objects:
            if not in_scope(quota, resource, obj):
                continue
            for name, amount in usage_of(resource, obj, extended).items():
                if name in total:
                    total[name] += amount
                    if amount and name not in formats:
                        formats[name] = _format_in(obj, name)
    return {name: quantity.format(amount, formats.get(name, 'DecimalSI')) for name, amount in total.items()}


def _format_in(obj: Obj, name: str) -> quantity.Format:
    """The notation in which an object states an amount, `1Gi` or `1G`. A sum is written like its first part."""
    side, _, asked = name.rpartition(STORAGE_CLASS)[2].partition('.')
    if side not in ('requests', 'limits'):
        side = 'requests'
        asked = name
    spec = spec_of(obj)
    parts = (spec, *(spec.get('containers') or ()), *(spec.get('initContainers') or ()))
    written = (((part.get('resources') or {}).get(side) or {}).get(asked) for part in parts)
    return quantity.format_of(next(filter(None, written), '0'))


def all_stored(quota: Obj, counted: Counted) -> bool:
    """Whether every quota reservation that admission made has become one of the `counted` objects."""
    versions = {
        (resource.partition('.')[0], name_of(obj)): int(obj['metadata']['resourceVersion'])
        for resource, objects in counted.items()
        for obj in objects
    }
    return all(versions.get(tuple(key.split('/')[-3::2]), 0) > revision for key, revision, *_ in pending_of(quota))
