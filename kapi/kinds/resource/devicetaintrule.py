"""DeviceTaintRule: a taint that an administrator puts on the devices that a selector names."""

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, age_at, text
from kapi.kinds.resource.rules import check_driver, check_pool, check_taint
from kapi.kinds.rules import check_conditions
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS, STATUS_OWNS_NO_METADATA
from kcore.meta import names
from kcore.meta.devices import DEVICETAINTRULES


class DeviceTaintRuleStrategy(BuiltinStrategy):
    returns_deleted_object = True
    status_keeps = RESET_FOR_STATUS
    unowned = STATUS_OWNS_NO_METADATA

    def check(self, obj: Field) -> None:
        selector = obj['spec']['deviceSelector']
        for driver in selector.present('driver'):
            check_driver(driver)
        for pool in selector.present('pool'):
            check_pool(pool)
        selector['device'].if_set(names.dns_label)
        check_taint(obj['spec']['taint'])

    def check_status(self, status: Field) -> None:
        check_conditions(status['conditions'])
        status['conditions'].max_items(8)


KIND = Kind(
    resource=DEVICETAINTRULES,
    strategy=DeviceTaintRuleStrategy(),
    gate='DRADeviceTaintRules',
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Key', text('spec.taint.key'), description='The key of the taint.'),
        PrinterColumn('Value', text('spec.taint.value'), description='The value of the taint.'),
        PrinterColumn(
            'Effect', text('spec.taint.effect'), description='What the taint does to claims that do not tolerate it.'
        ),
        PrinterColumn('TimeAdded', age_at('spec.taint.timeAdded', ''), description='Time since the taint took effect.'),
        AGE,
    ),
)
