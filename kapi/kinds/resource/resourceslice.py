"""ResourceSlice: a part of the devices of one pool, as their driver publishes them."""

import re
from collections.abc import Iterator

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.podspec.placement import check_node_selector
from kapi.kinds.printing import AGE, text
from kapi.kinds.resource.capacity import check_policy
from kapi.kinds.resource.rules import (
    check_binding_conditions,
    check_driver,
    check_pool,
    check_qualified,
    check_taint,
    distinct,
    items,
)
from kapi.registry.broken import format_value
from kapi.registry.kind import Kind, PrinterColumn
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.devices import RESOURCESLICES
from kcore.meta.objects import Obj

_NUMBER = '(0|[1-9][0-9]*+)'
_WORD = '[0-9a-zA-Z-]++'
_PRERELEASE = rf'(?!0[0-9]++(?![a-zA-Z-])){_WORD}'
_VERSION = re.compile(rf'{_NUMBER}\.{_NUMBER}\.{_NUMBER}(-{_PRERELEASE}(\.{_PRERELEASE})*+)?(\+{_WORD}(\.{_WORD})*+)?')
_PLACES = ('nodeName', 'nodeSelector', 'allNodes')
_ONE_PLACE = 'exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required'
_PER_DEVICE = '`perDeviceNodeSelection` is set to true in the ResourceSlice spec'


class ResourceSliceStrategy(BuiltinStrategy):
    returns_deleted_object = True
    rechecks_name = False

    def adapt(self, new: Obj, old: Obj | None) -> list[str]:
        """Raise the generation if the spec has changed, even if a closed gate then drops the change."""
        if old is not None and new.get('spec') != old.get('spec'):
            new['metadata']['generation'] = old['metadata'].get('generation', 0) + 1
        return super().adapt(new, old)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        check_driver(spec['driver'])
        check_pool(spec['pool']['name'])
        spec['pool']['resourceSliceCount'].positive()
        spec['pool']['generation'].at_least(0, 'must be greater than or equal to zero')
        places = _places(spec, 'must be either unset or set to a non-empty string', *_PLACES, 'perDeviceNodeSelection')
        if not places:
            spec.required(_ONE_PLACE)
        elif len(places) > 1:
            spec.holding(f'{{{", ".join(places)}}}').invalid(f'{_ONE_PLACE}, but multiple fields are set')
        terms = spec['nodeSelector']['nodeSelectorTerms']
        if spec['nodeSelector'].given and len(terms) != 1:
            terms.wrong(f'{format_value(terms.value)}: must have exactly one node selector term')
        if spec['sharedCounters'].given and spec['devices'].given:
            spec.holding('').invalid('only one of `sharedCounters` or `devices` is allowed')
        advanced = any(device.filled('taints', 'consumesCounters') for device in spec['devices'])
        for device in distinct(items(spec['devices'], 64 if advanced else 128), 'name'):
            _device(device)
            _device_place(device, per_device=bool(spec['perDeviceNodeSelection']))
        for counters in distinct(items(spec['sharedCounters'], 8), 'name'):
            _counters(counters, 'name')

    def check_update(self, obj: Field) -> None:
        obj['spec']['pool'].immutable('name')
        obj['spec'].immutable('driver', 'nodeName')

    def warn(self, obj: Field) -> None:
        driver = obj['spec']['driver']
        if driver.text != driver.text.lower() and obj.gates.is_enabled(ungated.UPPERCASE_DRIVER_WARNING):
            driver.warn(f'driver names should be lowercase; "{driver.text}" contains uppercase characters')


def _places(holder: Field, empty_name: str, *keys: str) -> list[str]:
    """Validate the fields that say on which nodes devices are. Returns the quoted names of those that are set."""
    found = []
    for place in holder.present(*keys):
        if place.key == 'nodeSelector':
            check_node_selector(place)
        elif not place:
            place.invalid(empty_name if place.key == 'nodeName' else 'must be either unset or set to true')
            continue
        elif place.key == 'nodeName':
            place.matches(names.dns_subdomain)
        found.append(f'`{place.key}`')
    return found


def _device_place(device: Field, *, per_device: bool) -> None:
    if not per_device:
        if device.present(*_PLACES):
            device.wrong(f'null: `nodeName`, `nodeSelector` and `allNodes` can only be set if {_PER_DEVICE}')
        return
    why = f'exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when {_PER_DEVICE}'
    places = _places(device, 'must not be empty', *_PLACES)
    if not places:
        device.required(why)
    elif len(places) > 1:
        device.holding(f'{{{", ".join(places)}}}').invalid(why)


def _device(device: Field) -> None:
    device['name'].matches(names.dns_label)
    count = len(device['attributes']) + len(device['capacity'])
    if count > 32:
        device.holding(count).invalid('the total number of attributes and capacities must not exceed 32')
    for key, attribute in _entries(device['attributes'], 96):
        check_qualified(key)
        _attribute(attribute)
    for key, capacity in _entries(device['capacity'], 96):
        check_qualified(key)
        if not device['allowMultipleAllocations']:
            capacity['requestPolicy'].forbid('allowMultipleAllocations must be true')
        elif capacity['requestPolicy']:
            check_policy(capacity['requestPolicy'], capacity['value'])
    for taint in items(device['taints'], 16):
        check_taint(taint)
    for counters in distinct(items(device['consumesCounters'], 2), 'counterSet'):
        _counters(counters, 'counterSet')
    check_binding_conditions(device)


def _entries(mapping: Field, shown_max: int) -> Iterator[tuple[Field, Field]]:
    """Cursors on the key and the value of each entry. Their paths show at most `shown_max` characters of the key."""
    at_map = mapping.gates.is_enabled(ungated.DEVICE_KEY_ERRORS_NAME_MAP)
    kept = shown_max - 3
    for key, value in (mapping.value or {}).items():
        label = key if len(key) <= shown_max else f'{key[: (kept + 1) // 2]}...{key[-(kept // 2) :]}'
        entry = mapping.entry(label).holding(value)
        yield (mapping if at_map else entry).holding(key), entry


def _attribute(attribute: Field) -> None:
    for value in attribute.present('string', 'version'):
        if value.key == 'version' and not _VERSION.fullmatch(value.text):
            value.invalid('must be a string compatible with semver.org spec 2.0.0')
        value.max_bytes(64)
    count = len(attribute.present('bool', 'int', 'string', 'version'))
    why = 'exactly one value must be specified'
    if count > 1:
        attribute.invalid(why)
    elif not count:
        (
            attribute.holding('').invalid
            if attribute.gates.is_enabled(ungated.DECLARATIVE_DEVICE_ERRORS)
            else attribute.required
        )(why)


def _counters(holder: Field, name: str) -> None:
    holder[name].name(names.dns_label)
    counters = holder['counters']
    if counters.require():
        counters.max_items(32)
    for key, _ in _entries(counters, names.DNS_LABEL_MAX) if len(counters) <= 32 else ():
        key.matches(names.dns_label)


KIND = Kind(
    resource=RESOURCESLICES,
    strategy=ResourceSliceStrategy(),
    gate='DynamicResourceAllocation',
    selectable={path: path for path in ('spec.nodeName', 'spec.driver', 'spec.pool.name')},
    selectable_gates={'spec.pool.name': ungated.SLICES_SELECTED_BY_POOL},
    columns=(
        PrinterColumn('Node', text('spec.nodeName'), description='The node that has the devices.'),
        PrinterColumn('Driver', text('spec.driver'), description='The driver that publishes them.'),
        PrinterColumn('Pool', text('spec.pool.name'), description='The pool that the slice is a part of.'),
        AGE,
    ),
)
