"""Named formats: `format.dns1123Label().validate(text)`. Source: apiserver pkg/cel/library/format.go."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial

from kcore.cel.library.network import url
from kcore.cel.library.table import Table, succeeds
from kcore.cel.values import OPTIONAL_NONE, OptionalValue
from kcore.meta import names
from kcore.meta.formats import FORMATS


def _unless(valid: Callable[[str], bool], complaint: str) -> Callable[[str], list[str]]:
    return lambda text: [] if valid(text) else [complaint.format(text)]


_DNS = {'dns1123Label': names.dns_label, 'dns1123Subdomain': names.dns_subdomain, 'dns1035Label': names.dns_1035_label}
_CHECKS: Mapping[str, Callable[[str], Iterable[str]]] = {
    **_DNS,
    **{f'{name}Prefix': names.generate_name(check) for name, check in _DNS.items()},
    'qualifiedName': names.label_key,
    'labelValue': names.label_value,
    'uri': _unless(succeeds(url), 'parse "{}": invalid URI for request'),
    'uuid': _unless(FORMATS['uuid'], 'does not match the UUID format'),
    'byte': _unless(FORMATS['byte'], 'invalid base64'),
    'date': _unless(FORMATS['date'], 'invalid date'),
    'datetime': _unless(FORMATS['datetime'], 'invalid datetime'),
}


@dataclass(frozen=True, slots=True)
class Format:
    cel_type = 'kubernetes.NamedFormat'
    name: str

    def validate(self, text: str) -> OptionalValue:
        complaints = list(_CHECKS[self.name](text))
        return OptionalValue(complaints) if complaints else OPTIONAL_NONE


FORMATS_BY_NAME: Table = {
    **{f'format/{name}() kubernetes.NamedFormat': partial(Format, name) for name in _CHECKS},
    'format/named(string) optional_type<kubernetes.NamedFormat>': lambda name: (
        OptionalValue(Format(name)) if name in _CHECKS else OPTIONAL_NONE
    ),
    'kubernetes.NamedFormat.validate(string) optional_type<list<string>>': Format.validate,
}
