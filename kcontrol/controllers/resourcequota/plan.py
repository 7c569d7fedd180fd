"""What a namespace uses, by the names that a quota limits. Pure.

The arithmetic is shared with admission: `kcore/meta/quota.py`. Source: pkg/controller/resourcequota.
"""

from collections.abc import Callable, Container
from decimal import Context, Decimal

from kcore.meta import quantity
from kcore.meta.objects import Obj, spec_of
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

Part = tuple[str, Decimal, quantity.Format]
"""What an object adds to one entry of a quota: the entry's name, the amount, and the amount's notation."""
_EXACT = Context(prec=100)
"""The default precision would round a small amount beside a huge one, and the error would outlast the huge one."""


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


def _is_counted(name: str, resources: Container[str]) -> bool:
    """Whether an entry has a usage. A kind that is not served has none, nor an extended resource without `requests.`"""
    resource = resource_of(name)
    is_unknown = resource == 'pods' and '/' in name and not name.startswith(('count/', 'requests.'))
    return resource in resources and not is_unknown


class Usage:
    """The sums of one quota, which are updated object by object."""

    def __init__(self, quota: Obj, resources: Container[str]) -> None:
        """resources: the names of the resources that are counted, such as `pods` or `deployments.apps`."""
        self._quota = quota
        hard = spec_of(quota).get('hard') or {}
        self._total: Amounts = {name: Decimal(0) for name in hard if _is_counted(name, resources)}
        self._formats: dict[str, dict[quantity.Format, int]] = {name: {} for name in self._total}
        """How many parts of each sum have each notation, the oldest notation first."""
        self._parts: dict[tuple[str, str], list[Part]] = {}
        """What each object adds, by its resource and key."""

    def __len__(self) -> int:
        """The number of objects that add something."""
        return len(self._parts)

    def put(self, resource: str, key: str, obj: Obj | None, extended: ExtendedDevices | None = None) -> None:
        """Count an object in place of its previous version. `obj` is None for one that is gone."""
        parts = self._parts_of(resource, obj, extended) if obj is not None else []
        for part in parts:
            self._add(part, 1)
        for part in self._parts.pop((resource, key), ()):
            self._add(part, -1)
        if parts:
            self._parts[resource, key] = parts

    def used(self) -> dict[str, str]:
        """The quota's `status.used`. A sum is written like its first part."""
        return {
            name: quantity.format(amount, next(iter(self._formats[name]), 'DecimalSI'))
            for name, amount in self._total.items()
        }

    def _parts_of(self, resource: str, obj: Obj, extended: ExtendedDevices | None) -> list[Part]:
        if not in_scope(self._quota, resource, obj):
            return []
        amounts = usage_of(resource, obj, extended).items()
        return [(name, amount, _format_in(obj, name)) for name, amount in amounts if amount and name in self._total]

    def _add(self, part: Part, sign: int) -> None:
        name, amount, form = part
        self._total[name] = _EXACT.fma(amount, sign, self._total[name])
        formats = self._formats[name]
        formats[form] = formats.get(form, 0) + sign
        if not formats[form]:
            del formats[form]


def _format_in(obj: Obj, name: str) -> quantity.Format:
    """The notation in which an object states an amount, `1Gi` or `1G`."""
    side, _, asked = name.rpartition(STORAGE_CLASS)[2].partition('.')
    if side not in ('requests', 'limits'):
        side = 'requests'
        asked = name
    spec = spec_of(obj)
    parts = (spec, *(spec.get('containers') or ()), *(spec.get('initContainers') or ()))
    written = (((part.get('resources') or {}).get(side) or {}).get(asked) for part in parts)
    return quantity.format_of(next(filter(None, written), '0'))


def all_stored(quota: Obj, find: Callable[[str, str], Obj | None]) -> bool:
    """Whether every quota reservation that admission made has become a counted object.

    find: returns a counted object by its resource's plural and its name.
    """
    for key, revision, *_ in pending_of(quota):
        segments = key.split('/')
        obj = find(segments[-3], segments[-1]) if len(segments) >= 3 else None
        if obj is None or int(obj['metadata']['resourceVersion']) <= revision:
            return False
    return True
