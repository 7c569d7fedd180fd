"""A claim's `status.allocation`: how the picks of a search become one, and whether its devices are ready for a pod."""

from collections.abc import Callable, Iterator, Sequence

from kcore.allocator.inventory import Device, DeviceId
from kcore.allocator.requests import DeviceRequest
from kcore.allocator.search import PickedDevice
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta.devices import results_of
from kcore.meta.objects import Obj, get_path, name_of, spec_of, status_of


def build_allocation(
    claim: Obj, picks: Sequence[PickedDevice], node: str, gates: Gates, new_id: Callable[[], str]
) -> Obj:
    """The allocation of one claim on a node. `picks` may include those of other claims. `new_id` names a share."""
    own = [pick for pick in picks if pick.request.claim is claim]
    requests = list(dict.fromkeys(pick.request for pick in own))
    config = [*_of_classes(requests), *_of_claim(claim, requests, gates)]
    if gates.is_enabled(ungated.CONFIGURATIONS_LISTED_ONCE):
        config = [_without_names_of_all(one, requests) for one in config]
    devices = _given(results=[_result(pick, new_id) for pick in own], config=config)
    return {'devices': devices, **_given(nodeSelector=_node_selector([pick.device for pick in own], node))}


def allocation_of(claim: Obj) -> Obj | None:
    return status_of(claim).get('allocation')


def unmet_conditions(claim: Obj) -> list[tuple[DeviceId, str]]:
    """The binding conditions of allocated devices that are not true yet. Source: KEP-5007."""
    return [
        (DeviceId.of(result), name)
        for result in results_of(claim)
        for name in result.get('bindingConditions') or ()
        if name not in _true_conditions(claim, result)
    ]


def binding_failure(claim: Obj) -> Obj | None:
    """A condition which says that an allocated device has failed to bind."""
    for result in results_of(claim):
        for name in result.get('bindingFailureConditions') or ():
            found = _true_conditions(claim, result).get(name)
            if found:
                return found
    return None


def _true_conditions(claim: Obj, result: Obj) -> dict[str, Obj]:
    reports = (one for one in status_of(claim).get('devices') or () if DeviceId.of(one) == DeviceId.of(result))
    return {c['type']: c for one in reports for c in one.get('conditions') or () if c.get('status') == 'True'}


def _given(**fields: object) -> Obj:
    return {name: value for name, value in fields.items() if value}


def _result(pick: PickedDevice, new_id: Callable[[], str]) -> Obj:
    request, device, consumed = pick
    return _given(
        request=request.name,
        driver=device.id.driver,
        pool=device.id.pool,
        device=device.id.name,
        adminAccess=request.admin,
        tolerations=request.obj.get('tolerations'),
        shareID=device.shareable and new_id(),
        consumedCapacity=consumed,
        bindingConditions=device.obj.get('bindingConditions'),
        bindingFailureConditions=device.obj.get('bindingFailureConditions'),
    )


def _of_classes(requests: Sequence[DeviceRequest]) -> Iterator[Obj]:
    for name, found in {name_of(one.device_class): one.device_class for one in requests}.items():
        names = [one.name for one in requests if name_of(one.device_class) == name]
        for config in spec_of(found).get('config') or ():
            yield {'source': 'FromClass', 'requests': names, **config}


def _of_claim(claim: Obj, requests: Sequence[DeviceRequest], gates: Gates) -> Iterator[Obj]:
    for config in get_path(claim, 'spec.devices.config') or ():
        named = config.get('requests')
        times = sum(not one.names.isdisjoint(named) for one in requests) if named else 1
        if gates.is_enabled(ungated.CONFIGURATIONS_LISTED_ONCE):
            times = min(times, 1)
        yield from [{'source': 'FromClaim', **config}] * times


def _without_names_of_all(config: Obj, requests: Sequence[DeviceRequest]) -> Obj:
    """Drop a configuration's `requests` if it names every request, which means the same as naming none."""
    if any(one.names.isdisjoint(config.get('requests') or ()) for one in requests):
        return config
    return {key: value for key, value in config.items() if key != 'requests'}


def _node_selector(devices: Sequence[Device], node: str) -> Obj | None:
    """The nodes that can use all of the devices; None if any node can."""
    if any(device.place.get('nodeName') or device.obj.get('bindsToNode') for device in devices):
        return {'nodeSelectorTerms': [{'matchFields': [{'key': 'metadata.name', 'operator': 'In', 'values': [node]}]}]}
    merged: dict[str, dict[object, Obj]] = {}
    for device in devices:
        for term in get_path(device.place, 'nodeSelector.nodeSelectorTerms') or ():  # validation allows only one
            for kind, rules in term.items():
                for rule in rules:
                    meaning = rule['key'], rule['operator'], frozenset(rule.get('values') or ())
                    merged.setdefault(kind, {}).setdefault(meaning, rule)
    return {'nodeSelectorTerms': [{kind: [*rules.values()] for kind, rules in merged.items()}]} if merged else None
