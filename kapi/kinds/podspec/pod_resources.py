"""`spec.resources`: the requests and limits of a whole pod.

Source: pkg/apis/core/v1/defaults.go, pkg/api/pod/util.go, pkg/apis/core/validation/validation.go.
"""

import contextlib

from kapi.kinds.field import Field
from kapi.kinds.podspec.claims import check_used_claims
from kapi.kinds.resources import HUGE_PAGES, check_requirements, check_resource_name, resource_name
from kcore.meta import quantity
from kcore.meta.objects import Obj
from kcore.meta.podresources import Side, exactly, pod_total

_SUMMED = ('containers', 'initContainers')


def is_pod_level(name: str) -> bool:
    return name in {'cpu', 'memory'} or name.startswith(HUGE_PAGES)


def _stated(spec: Obj, side: Side, *lists: str) -> list[Obj]:
    return [(container.get('resources') or {}).get(side) or {} for key in lists for container in spec.get(key) or ()]


def _of_containers(spec: Obj, side: Side) -> dict[str, str]:
    """The containers' total requests or limits, in the containers' own notation. Raises QuantityError."""
    stated = _stated(spec, side, *_SUMMED)
    found = {}
    for name, total in pod_total({key: spec.get(key) for key in _SUMMED}, side, exactly).items():
        if is_pod_level(name):
            texts = [amounts[name] for amounts in stated if name in amounts]
            form = quantity.format_of(next(filter(quantity.parse, texts), texts[0]))
            found[name] = next((t for t in texts if quantity.parse(t) == total), None) or quantity.format(total, form)
    return found


def default_pod_resources(spec: Obj, *, thorough: bool) -> None:
    """Derive missing requests from the containers, or else from the limits.

    `thorough` also does so for a pod without limits, and limits each resource that all containers limit.
    """
    resources = spec.get('resources') or {}
    limits = resources.get('limits') or {}
    requests = resources.get('requests') or {}
    if not limits and not requests:
        return
    with contextlib.suppress(quantity.QuantityError):  # validation reports it
        limited = _of_containers(spec, 'limits')
        requested = _of_containers(spec, 'requests')
        limits = {k: v for k, v in limited.items() if k.startswith(HUGE_PAGES) and k not in requests} | limits
        if limits or thorough:
            from_limits = {k: v for k, v in limits.items() if is_pod_level(k)}
            requests = from_limits | {k: v for k, v in requested.items() if not k.startswith(HUGE_PAGES)} | requests
        stated = _stated(spec, 'limits', *_SUMMED, 'ephemeralContainers')
        for name, amount in requests.items() if thorough else ():
            if name in limited and all(name in amounts for amounts in stated):
                limits.setdefault(name, max(limited[name], amount, key=quantity.parse))
        resources |= {side: amounts for side, amounts in (('limits', limits), ('requests', requests)) if amounts}


def _check_name(name: Field) -> None:
    if resource_name(name.text):
        check_resource_name(name, resource_name)
    elif not is_pod_level(name.text):
        name.unsupported('cpu', HUGE_PAGES, 'memory')


def check_pod_resources(resources: Field) -> None:
    spec = resources.parent
    if spec['os'].get('name') == 'windows':
        resources.forbidden('may not be set for a windows pod')
        return
    for claims in resources.present('claims'):
        claims.forbidden('claims may not be set for Resources at pod-level')
        check_used_claims(claims, spec)
    check_requirements(resources, _check_name)
    side: Side
    for side in ('requests', 'limits'):
        for name, total in _of_containers(spec.value, side).items():
            own = resources[side].entry(name)
            if own.given and (side == 'requests' or name.startswith(HUGE_PAGES)) and own.amount < quantity.parse(total):
                own.invalid(f'must be greater than or equal to aggregate container {side} of {total}')
    for container in spec['containers']:
        for limit in container['resources']['limits'].entries():
            own = resources['limits'][limit.key]
            if own.given and limit.amount > own.amount:
                place = limit.at(f'{resources.path}.containers[{container.key}][{limit.key}].limits')
                place.invalid(f'must be less than or equal to pod limits of {own.value}')
