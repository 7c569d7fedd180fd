"""Names and amounts of resources. Source: pkg/apis/core/validation/validation.go, pkg/apis/core/helper/helpers.go."""

from collections.abc import Callable, Sequence
from functools import lru_cache

from kapi.kinds.field import NOT_NEGATIVE, Field
from kcore.features import ungated
from kcore.meta import names, quantity
from kcore.meta.objects import Obj

HUGE_PAGES = 'hugepages-'
CONTAINER_RESOURCES = ('cpu', 'memory', 'ephemeral-storage')
COUNTED = frozenset(
    {
        'configmaps',
        'persistentvolumeclaims',
        'pods',
        'replicationcontrollers',
        'resourcequotas',
        'secrets',
        'services',
        'services.loadbalancers',
        'services.nodeports',
    }
)
_IN_QUOTAS = COUNTED | {
    'requests.storage',
    *(side + name for side in ('', 'requests.', 'limits.') for name in CONTAINER_RESOURCES),
}


def normalize_resources(resources: Obj | None) -> None:
    """Round quantities up to thousandths and write them canonically, in place. Validation reports a broken one."""
    if resources:
        for name, amount in resources.items():
            try:
                resources[name] = _normalized(str(amount))
            except quantity.QuantityError:
                continue


@lru_cache(maxsize=quantity.CACHED_QUANTITIES)
def _normalized(amount: str) -> str:
    too_fine = quantity.canonical(amount).endswith(('u', 'n')) and not amount.startswith('-')
    return quantity.canonical(f'{quantity.milli(amount)}m') if too_fine else quantity.canonical_text(amount)


def is_extended(name: str) -> bool:
    return '/' in name and 'kubernetes.io/' not in name


def may_overcommit(name: str) -> bool:
    return not is_extended(name) and not name.startswith(HUGE_PAGES)


def is_quota_resource(name: str) -> bool:
    return name in _IN_QUOTAS or name.removeprefix('requests.').startswith(HUGE_PAGES)


def resource_name(name: str) -> names.Complaints:
    known = '/' in name or name == 'storage' or is_quota_resource(name)
    return names.label_key(name) or (() if known else ('must be a standard resource type or fully qualified',))


def container_resource_name(name: str) -> names.Complaints:
    if name in CONTAINER_RESOURCES:
        return ()
    found = resource_name(name)
    if '/' not in name and not name.startswith(HUGE_PAGES):
        return (*found, 'must be a standard resource for containers')
    if is_extended(name) and (name.startswith('requests.') or names.label_key(f'requests.{name}')):
        return (*found, "doesn't follow extended resource name standard")
    return found


def check_resource_name(name: Field, check: names.NameCheck = container_resource_name) -> None:
    for complaint in check(name.text):
        if name.gates.is_enabled(ungated.SHORTER_ERRORS):
            name.invalid(complaint)
        else:
            name.wrong(f'{name.text}: {complaint}')


def check_amount(entry: Field) -> None:
    """Validate a quantity whose key is the name of its resource."""
    if entry.amount < 0:
        entry.invalid(NOT_NEGATIVE)
    if (
        entry.key in COUNTED or (is_extended(entry.key) and not entry.key.startswith('requests.'))
    ) and entry.amount % 1:
        entry.invalid('must be an integer')


def _check_amounts(holder: Field, entries: Sequence[Field], check_name: Callable[[Field], None]) -> None:
    huge = False
    for entry in entries:
        check_amount(entry)
        check_name(entry.holding(entry.key))
        if entry.key.startswith(HUGE_PAGES):
            huge = True
            if not _whole_pages(entry):
                entry.invalid(f'{entry.value} is not positive integer multiple of {entry.key}')
    if huge and not any(entry.key in {'cpu', 'memory'} for entry in entries):
        holder.forbidden('HugePages require cpu or memory')


def _whole_pages(entry: Field) -> bool:
    try:
        size = quantity.parse(entry.key.removeprefix(HUGE_PAGES))
    except quantity.QuantityError:
        return False
    return size > 0 and not size % 1 and not entry.amount % size


def check_overhead(overhead: Field) -> None:
    """Validate a pod's overhead. Upstream checks it as the limits of a container, and its errors name it so."""
    check_resources(overhead.holding({'limits': overhead.value}))


def _is_ordinary(limits: Obj, requests: Obj) -> bool:
    """Whether there are only standard resources, each with 0 ≤ request ≤ limit."""
    for name in limits | requests:
        if name not in CONTAINER_RESOURCES:
            return False
        request = quantity.parse(requests.get(name) or 0)
        if request < 0 or (name in limits and request > quantity.parse(limits[name] or 0)):
            return False
    return True


def check_resources(resources: Field) -> None:
    """Validate a container's requests and limits."""
    if not _is_ordinary(resources.get('limits') or {}, resources.get('requests') or {}):
        check_requirements(resources, check_resource_name)


def check_requirements(resources: Field, check_name: Callable[[Field], None]) -> None:
    limits = resources['limits']
    requests = resources['requests'].entries()
    _check_amounts(resources, [*limits.entries(), *requests], check_name)
    for request in requests:
        name = request.key
        limit = limits[request.key]
        if not limit.given:
            if not may_overcommit(name):
                limits.required('Limit must be set for non overcommitable resources')
        elif not may_overcommit(name) and request.amount != limit.amount:
            request.parent.holding(request.value).invalid(f'must be equal to {name} limit of {limit.value}')
        elif request.amount > limit.amount:
            request.parent.holding(request.value).invalid(
                f'must be less than or equal to {name} limit of {limit.value}'
            )


def warn_fractional_bytes(*lists: Field) -> None:
    for amounts in lists:
        for name in ('memory', 'ephemeral-storage', 'storage') if amounts.value else ():
            size = amounts.value.get(name)
            if size and quantity.parse(size) % 1:
                amounts.entry(name).warn(f'fractional byte value "{size}" is invalid, must be an integer')
