"""The `format` words that a custom resource's strings are checked against; unknown formats are ignored.

Source: apiextensions-apiserver pkg/apiserver/validation/formats.go, kube-openapi pkg/validation/strfmt.
"""

import contextlib
import re
from collections.abc import Callable, Mapping
from datetime import date
from functools import partial

from kcore.ip import ip_address
from kcore.meta import patterns
from kcore.meta.times import duration_ns

FormatCheck = Callable[[str], bool]
_UUID = r'(?i)[0-9a-f]{8}-?[0-9a-f]{4}-?%s[0-9a-f]{3}-?%s[0-9a-f]{3}-?[0-9a-f]{12}'
_AMOUNT = re.compile(r'(?<![0-9])([0-9]{1,18})[ \t\n\f\r]*+([A-Za-zµ]++)')
_UNITS = {
    re.compile(words, re.IGNORECASE): unit
    for words, unit in (
        ('ns|nano.*', (1, 'ns')),
        ('us|µs|micro.*', (1, 'us')),
        ('ms|milli.*', (1, 'ms')),
        ('s|sec.*', (1, 's')),
        ('m|min.*', (1, 'm')),
        ('h|hr|hour.*', (1, 'h')),
        ('d|day.*', (24, 'h')),
        ('w|wk|week.*', (168, 'h')),
    )
}
_LETTER = r'a-zA-Z0-9\p{S}\p{L}'
_HOSTNAME = rf'[{_LETTER}]-?[{_LETTER}]{{0,62}}|(?:[{_LETTER}](?:[{_LETTER}-]{{0,61}}[{_LETTER}])?\.)+\p{{L}}{{2,63}}'
_ATOM = r'[^\x00-\x20\x7f()<>\[\]:;@\\,."]+'
_DOTTED = rf'{_ATOM}(?:\.{_ATOM})*'
_QUOTED = r'"(?:[^"\\\r\n]|\\.)+"'
_ADDRESS = rf'(?:{_DOTTED}|{_QUOTED})@(?:{_DOTTED}|\[[0-9a-fA-F.:]+\])'
_HOST_AND_PORT = r'(?:[^/?]*@)?(?:\[[^\]/?]*\]|[^\[/? \\^`{|}%]*?)(?::[0-9]*)?'
_PATH = r'(?:[^%?]|%[0-9a-fA-F]{2})*'
_OCTET = r'\s*(?:0|[1-9]\d?|1\d\d|2[0-4]\d|25[0-5])\s*'
_CARDS = r'4\d{12}(?:\d{3})?|(?:5[1-5]\d\d|6011|65\d\d|3[47]\d|35\d\d)\d{12}|(?:30[0-5]|3[68]\d|2131|1800)\d{11}'
_URI = re.compile(r'(?:[A-Za-z][A-Za-z0-9+.-]*:(?://(?P<host>[^/?]*)|[^/].*|$)?|(?=/)|\*$)(?P<path>[^?]*)', re.DOTALL)


def _pattern(text: str) -> FormatCheck:
    return partial(patterns.matches, f'^(?:{text})$')


def go_duration(value: str) -> str:
    """A duration in Go's units: `2 days` is `48h`. Text around the amounts is ignored. Empty if there is none."""
    with contextlib.suppress(ValueError):
        duration_ns(value)
        return value
    return ''.join(
        f'{int(count) * factor}{unit}'
        for count, word in _AMOUNT.findall(value)
        for words, (factor, unit) in _UNITS.items()
        if words.fullmatch(word)
    )


def _uri(value: str) -> bool:
    found = _URI.match(value)
    if found is None or re.search(r'[\x00-\x1f\x7f]', value) or not _pattern(_PATH)(found['path']):
        return False
    host = (found['host'] or '').rpartition('@')[2].rpartition(']')[2]
    return _pattern(_HOST_AND_PORT)(found['host'] or '') and (':' not in host or _pattern('.*:[0-9]*')(host))


def _ip_bits(value: str, *, zeros: bool) -> int:
    """The size of an IP address, 32 or 128 bits; 0 if the text is none. `zeros` allows leading zeros."""
    try:
        address = ip_address(re.sub(r'(?<![^.:])0+(?=[0-9a-fA-F])', '', value) if zeros else value)
    except ValueError:
        return 0
    return 0 if '%' in value else address.max_prefixlen


def _cidr(value: str) -> bool:
    address, _, length = value.partition('/')
    bits = _ip_bits(address, zeros=True)
    return bool(bits and re.fullmatch('[0-9]{1,9}', length)) and int(length) <= bits


def _date(value: str) -> bool:
    try:
        return bool(re.fullmatch(r'\d{4}-\d\d-\d\d', value) and date.fromisoformat(value.replace('0000-', '2000-')))
    except ValueError:
        return False


def _date_time(value: str) -> bool:
    day, time, *_ = f'{value.lower()}t'.split('t', 2)
    return _date(day) and _pattern(r'(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:.\d+)?(?:z|[+-]\d\d:\d\d)')(time)


def _isbn(value: str, syntax: str, weights: range | tuple[int, ...], modulus: int) -> bool:
    digits = re.sub(r'[\s-]', '', value)
    if not _pattern(syntax)(digits):
        return False
    return sum(w * (10 if d == 'X' else int(d)) for w, d in zip(weights, digits, strict=True)) % modulus == 0


def _credit_card(value: str) -> bool:
    digits = re.sub('[^0-9]', '', value)
    return (
        _pattern(_CARDS)(digits) and not sum(sum(divmod(int(d) << i % 2, 10)) for i, d in enumerate(digits[::-1])) % 10
    )


_MAC_DIGITS = frozenset({12, 16, 40})


def _mac(value: str) -> bool:
    """Whether the text is a MAC address of 6, 8 or 20 bytes."""
    groups = _pattern(r'(?i)[0-9a-f]{2}(?:(?::[0-9a-f]{2})+|(?:-[0-9a-f]{2})+)|[0-9a-f]{4}(?:\.[0-9a-f]{4})+')(value)
    return groups and len(re.sub('[:.-]', '', value)) in _MAC_DIGITS


def mac_of_go_1_26(value: str) -> bool:
    """Whether the text is a MAC address, which from Go 1.26 on needs no separators."""
    return _mac(value) or (len(value) in _MAC_DIGITS and _pattern('(?i)[0-9a-f]+')(value))


_isbn10 = partial(_isbn, syntax=r'\d{9}[\dX]', weights=range(1, 11), modulus=11)
_isbn13 = partial(_isbn, syntax=r'\d{13}', weights=(*(1, 3) * 6, 1), modulus=10)
FORMATS: Mapping[str, FormatCheck] = {
    'bsonobjectid': _pattern(r'(?i)[0-9a-f]{24}'),
    'uri': _uri,
    'email': _pattern(
        rf'[ \t]*(?:{_ADDRESS}|(?:(?:{_ATOM}|{_QUOTED}|[. \t])*)<{_ADDRESS}>)[ \t]*(?:\([^()]*\)[ \t]*)*'
    ),
    'hostname': lambda v: (
        _pattern(_HOSTNAME)(v) and len(v.encode()) < 256 and max(map(len, v.encode().split(b'.'))) < 64
    ),
    'ipv4': lambda value: '.' in value and bool(_ip_bits(value, zeros=True)),
    'ipv6': lambda value: _ip_bits(value, zeros=False) == 128,
    'cidr': _cidr,
    'mac': _mac,
    'uuid': _pattern(_UUID % ('[0-9a-f]', '[0-9a-f]')),
    'uuid3': _pattern(_UUID % ('3', '[0-9a-f]')),
    'uuid4': _pattern(_UUID % ('4', '[89ab]')),
    'uuid5': _pattern(_UUID % ('5', '[89ab]')),
    'isbn': lambda value: _isbn10(value) or _isbn13(value),
    'isbn10': _isbn10,
    'isbn13': _isbn13,
    'creditcard': _credit_card,
    'ssn': _pattern(r'\d{3}[- ]\d{2}[- ]\d{4}'),
    'hexcolor': _pattern(r'(?i)#?(?:[0-9a-f]{3}|[0-9a-f]{6})'),
    'rgbcolor': _pattern(rf'rgb\({_OCTET},{_OCTET},{_OCTET}\)'),
    'byte': lambda value: len(value) % 4 == 0 and _pattern('[A-Za-z0-9+/]{2,}={0,2}')(value),
    'password': lambda _: True,
    'date': _date,
    'duration': lambda value: bool(go_duration(value)),
    'datetime': _date_time,
}
_SHORT_NAME = '[a-z0-9](?:[-a-z0-9]*[a-z0-9])?'
NAME_FORMATS: Mapping[str, FormatCheck] = {
    'k8sshortname': lambda value: len(value) <= 63 and _pattern(_SHORT_NAME)(value),
    'k8slongname': lambda value: len(value) <= 253 and _pattern(rf'{_SHORT_NAME}(?:\.{_SHORT_NAME})*')(value),
}
