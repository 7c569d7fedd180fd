"""ConfigMap: named pieces of configuration, text or bytes."""

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, count_of
from kapi.registry.broken import forbidden
from kapi.registry.kind import Kind, PrinterColumn
from kapi.registry.strategy import Invalid
from kcore.meta import gvk, names
from kcore.meta.objects import Obj

MAX_BYTES = 1024 * 1024
_FROZEN = 'field is immutable when `immutable` is set'


class FreezableStrategy(PlainStrategy):
    """The strategy of a kind that has the field `immutable`."""

    def note_empty(self, new: Obj, old: Obj, fields: list[str]) -> list[Invalid]:
        return [forbidden(key, _FROZEN) for key in fields if old.get('immutable') and not old.get(key)]


class ConfigMapStrategy(FreezableStrategy):
    tells_empty = ('data', 'binaryData')

    def check(self, obj: Field) -> None:
        data = obj['data']
        binary = obj['binaryData']
        check_data_keys(data)
        check_data_keys(binary)
        for entry in binary.entries():
            if entry.key in data:
                data.entry(entry.key).holding(entry.key).invalid('duplicate of key present in binaryData')
        if sum(len(text.encode()) for text in (data.value or {}).values()) + decoded_size(binary) > MAX_BYTES:
            obj.entry('').too_long(MAX_BYTES)

    def check_update(self, obj: Field) -> None:
        check_frozen(obj)


def check_data_keys(data: Field) -> None:
    for key in data.value or ():
        for complaint in names.config_key(key):
            data.entry(key).holding(key).invalid(complaint)


def decoded_size(data: Field) -> int:
    """The total size in bytes of a map's base64 values, once decoded."""
    return sum(len(text.rstrip('=')) * 3 // 4 for text in (data.value or {}).values())


def check_frozen(obj: Field) -> None:
    """Refuse a change of the data of an immutable ConfigMap or Secret, or of its `immutable` field."""
    for key in ('immutable', 'data', 'binaryData') if obj['immutable'].old else ():
        if (obj.get(key) or None) != (obj[key].old or None):
            obj[key].forbidden(_FROZEN)


KIND = Kind(
    resource=gvk.CONFIGMAPS,
    strategy=ConfigMapStrategy(),
    short=('cm',),
    columns=(PrinterColumn('Data', count_of('data', 'binaryData'), 'string', description='Number of entries.'), AGE),
)
