"""VolumeAttributesClass: settings of a driver's volumes that a claim may change later.

Source: pkg/apis/storage/validation/validation.go.
"""

from kapi.kinds import formats
from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, text
from kapi.kinds.storage.storageclass import check_parameters
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import VOLUMEATTRIBUTESCLASSES


class VolumeAttributesClassStrategy(PlainStrategy):
    returns_deleted_object = True

    def check(self, obj: Field) -> None:
        obj['driverName'].name(formats.annotation_key)
        check_parameters(obj['parameters'])
        obj['parameters'].require('must contain at least one key/value pair')

    def check_update(self, obj: Field) -> None:
        for key in ('driverName', 'parameters'):
            if obj[key].changed:
                obj[key].forbidden(f'updates to {key} are forbidden.')


KIND = Kind(
    resource=VOLUMEATTRIBUTESCLASSES,
    strategy=VolumeAttributesClassStrategy(),
    short=('vac',),
    columns=(
        PrinterColumn('DriverName', text('driverName'), description='The driver that applies the parameters.'),
        AGE,
    ),
    gate='VolumeAttributesClass',
)
