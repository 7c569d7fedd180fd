"""ResourceClaim: a request for devices, with the devices that it got and the pods that may use them."""

import uuid
from collections.abc import Collection
from datetime import datetime

from kapi.kinds import formats
from kapi.kinds.base import PlainStrategy, ensure_spec
from kapi.kinds.field import Field
from kapi.kinds.podspec.placement import check_node_selector
from kapi.kinds.printing import AGE
from kapi.kinds.resource import claim_spec
from kapi.kinds.resource.rules import (
    check_binding_conditions,
    check_configuration,
    check_driver,
    check_json_object,
    check_pool,
    distinct,
    has_long_selectors,
    items,
)
from kapi.kinds.rules import check_conditions, check_tagged_immutable
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS, STATUS_OWNS_NO_METADATA
from kcore.features import ungated
from kcore.ip import is_mapped, parse_cidr, parse_ip, unmapped
from kcore.meta import names
from kcore.meta.devices import RESOURCECLAIMS, RESULTS_MAX, results_of, share_of
from kcore.meta.objects import Obj, deleting, status_of


class ResourceClaimStrategy(PlainStrategy):
    returns_deleted_object = True
    status_keeps = RESET_FOR_STATUS
    unowned = STATUS_OWNS_NO_METADATA

    def default(self, obj: Obj) -> None:
        claim_spec.default_spec(ensure_spec(obj))
        for result in results_of(obj):
            claim_spec.default_tolerations(result)

    def prepare_status(self, new: Obj, old: Obj) -> None:
        """Drop what drivers have reported about the devices that this write deallocates."""
        reports = status_of(new).get('devices')
        if reports:
            freed = {*map(share_of, results_of(old))} - {*map(share_of, results_of(new))}
            new['status']['devices'] = [report for report in reports if share_of(report) not in freed]

    def is_slow_to_validate(self, obj: Obj) -> bool:
        return has_long_selectors(obj)

    def check_create(self, obj: Field) -> None:
        claim_spec.check_spec(obj['spec'])

    def check_update(self, obj: Field) -> None:
        check_tagged_immutable(obj, 'spec')
        if obj['spec'].changed and not obj.gates.is_enabled(ungated.DECLARATIVE_DEVICE_ERRORS):
            claim_spec.check_spec(obj['spec'])

    def check_status(self, status: Field) -> None:
        claim = status.parent
        allocation = status['allocation']
        _reservations(status, deleted=deleting(claim.value))
        allocated = {*map(share_of, results_of(claim.value))}
        for report in distinct(list(status['devices']), 'deviceID', _shown):
            _report(report, allocated)
        if not allocation.given:
            return
        if allocation.old is None:
            _allocation(allocation, claim_spec.request_names(claim['spec']))
        elif not self.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS):
            status.immutable('allocation')
        elif allocation.changed:
            allocation.wrong('null: field cannot be modified once set')


def _reservations(status: Field, *, deleted: bool) -> None:
    consumers = status['reservedFor']
    for consumer in distinct(items(consumers, 256), 'uid'):
        for key in ('resource', 'name', 'uid'):
            consumer.has(key)
    if consumers and not status['allocation'].given:
        consumers.forbidden('may not be specified when `allocated` is not set')
    elif deleted and any(consumer.value not in (consumers.old or ()) for consumer in consumers):
        consumers.forbidden('new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set')


def _allocation(allocation: Field, requests: Collection[str]) -> None:
    for result in items(allocation['devices']['results'], RESULTS_MAX):
        claim_spec.check_reference(result['request'], requests)
        _device(result)
        check_binding_conditions(result)
    for configuration in items(allocation['devices']['config'], 64):
        configuration['source'].choice('FromClaim', 'FromClass')
        claim_spec.check_references(configuration['requests'], requests)
        check_configuration(configuration)
    for selector in allocation.present('nodeSelector'):
        check_node_selector(selector)


def _device(device: Field) -> None:
    check_driver(device['driver'])
    check_pool(device['pool'])
    device['device'].matches(names.dns_label)
    device['shareID'].if_set(_uuid)


def _uuid(text: str) -> names.Complaints:
    try:
        normal = str(uuid.UUID(text))
    except ValueError:
        size = len(text.encode())
        why = 'invalid UUID format' if size in {32, 36, 38, 45} else f'invalid UUID length: {size}'
        return (f'error validating uid: {why}',)
    form = '`xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with lowercase hexadecimal characters'
    return () if normal == text else (f'uid must be in RFC 4122 normalized form, {form}',)


def _shown(report: Field) -> str:
    return '/'.join(filter(None, share_of(report.value)))


def _report(report: Field, allocated: Collection[tuple[str, ...]]) -> None:
    _device(report)
    if share_of(report.value) not in allocated:
        report.holding(_shown(report)).invalid('must be an allocated device in the claim')
    report['conditions'].max_items(8)
    check_conditions(report['conditions'])
    for data in report.present('data'):
        check_json_object(data)
    network = report['networkData']
    network['interfaceName'].max_bytes(256)
    network['hardwareAddress'].max_bytes(128)
    for address in distinct(items(network['ips'], 16)):
        address.matches(_interface_address)


def _interface_address(text: str) -> names.Complaints:
    plain = formats.without_leading_zeros(text)
    network = parse_cidr(plain)
    address = parse_ip(plain.partition('/')[0])
    if network is None or address is None:
        return ('must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)',)
    mapped = is_mapped(address)
    length = network.prefixlen - 96 if mapped and network.prefixlen > 32 else network.prefixlen
    canonical = f'{unmapped(address)}/{length}'
    return () if text == canonical else (f'must be in canonical form ("{canonical}")',)


def _state(claim: Obj, _now: datetime) -> str:
    status = status_of(claim)
    states = {'deleted': deleting(claim), 'allocated': 'allocation' in status, 'reserved': status.get('reservedFor')}
    return ','.join(name for name, holds in states.items() if holds) or 'pending'


KIND = Kind(
    resource=RESOURCECLAIMS,
    strategy=ResourceClaimStrategy(),
    gate='DynamicResourceAllocation',
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('State', _state, description='Whether the claim is pending, allocated, reserved or deleted.'),
        AGE,
    ),
)
