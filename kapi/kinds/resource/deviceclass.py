"""DeviceClass: a named selection of devices, with the configuration that its claims get."""

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE
from kapi.kinds.resource.rules import check_configuration, check_selectors, has_long_selectors, items
from kapi.kinds.resources import is_extended
from kapi.registry.kind import Kind
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.devices import DEVICECLASSES
from kcore.meta.objects import Obj


class DeviceClassStrategy(BuiltinStrategy):
    returns_deleted_object = True
    checks_prefix_until = ungated.DEVICE_CLASS_ANY_GENERATE_NAME

    def is_slow_to_validate(self, obj: Obj) -> bool:
        return has_long_selectors(obj)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        check_selectors(spec['selectors'])
        for configuration in items(spec['config'], 32):
            check_configuration(configuration)
        for name in spec.present('extendedResourceName'):
            if (
                not is_extended(name.text)
                or name.text.startswith('requests.')
                or names.label_key(f'requests.{name.text}')
            ):
                name.invalid('must be a valid extended resource name')


KIND = Kind(resource=DEVICECLASSES, strategy=DeviceClassStrategy(), gate='DynamicResourceAllocation', columns=(AGE,))
