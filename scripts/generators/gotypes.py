"""Read the struct types of a 64-bit little-endian Go program from the tables that its `reflect` package uses.

A stripped program still has them, with the tags of all fields. Layout: Go's `internal/abi/type.go`.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from kcore.protobuf import read_varint

KINDS = {
    1: 'bool', 2: 'int', 5: 'int32', 6: 'int64', 8: 'uint8', 10: 'uint32', 11: 'uint64', 13: 'float32', 14: 'float64',
    21: 'map', 22: 'pointer', 23: 'slice', 24: 'string', 25: 'struct',
}  # fmt: skip
_HEADER = 48
"""The size of the header that every Go type has."""
_OWN_PART = {'struct': 32, 'slice': 8, 'pointer': 8}
"""Bytes between that part and the package of a named type."""
_NAMED, _EXTRA_STAR, _HAS_TAG = 4, 2, 2
_TAG = re.compile(r'(\w+):"([^"]*)"')


@dataclass(frozen=True, slots=True)
class Field:
    name: str
    type: int
    tags: dict[str, str]


class Program:
    """The type tables of a Go program. A type is identified by its address."""

    def __init__(self, path: Path) -> None:
        self._data = data = path.read_bytes()
        (table,), (size, count, names) = struct.unpack_from('<Q', data, 40), struct.unpack_from('<HHH', data, 58)
        headers = [struct.unpack_from('<I12xQQQ', data, table + i * size) for i in range(count)]
        texts = headers[names][2]
        sections = {data[texts + h[0] : data.index(0, texts + h[0])].decode(): h[1:] for h in headers}
        movable = '.data.rel.ro.typelink' in sections
        self._base, start, _ = sections['.data.rel.ro' if movable else '.rodata']
        self._shift = self._base - start
        _, start, size = sections['.data.rel.ro.typelink' if movable else '.typelink']
        self._links = [self._base + offset for (offset,) in struct.iter_unpack('<i', data[start : start + size])]

    def structs(self) -> dict[str, int]:
        """The named structs that the program points to, by `package/path.Name`."""
        targets = (self.element(at) for at in self._links if self.kind(at) == 'pointer')
        return {name: at for at in targets if self.kind(at) == 'struct' and (name := self.full_name(at))}

    def kind(self, at: int) -> str:
        return KINDS.get(self._read('B', at + 23) & 31, '')

    def element(self, at: int) -> int:
        """The element type of a pointer, a slice or a map."""
        return self._read('Q', at + _HEADER + (8 if self.kind(at) == 'map' else 0))

    def text(self, at: int) -> str:
        """The type's name as Go prints it: `[]v1.Container`."""
        text = self._name(self._base + self._read('i', at + 40))[0]
        return text[1:] if self._read('B', at + 20) & _EXTRA_STAR else text

    def full_name(self, at: int) -> str:
        """`k8s.io/api/core/v1.Pod` for a named struct or slice, else empty."""
        if not self._read('B', at + 20) & _NAMED or self.kind(at) not in _OWN_PART:
            return ''
        package = self._read('i', at + _HEADER + _OWN_PART[self.kind(at)])
        return f'{self._name(self._base + package)[0]}.{self.text(at).partition(".")[2]}' if package else ''

    def fields(self, at: int) -> Iterator[Field]:
        first, count = self._read('Q', at + _HEADER + 8), self._read('Q', at + _HEADER + 16)
        for field in range(first, first + 24 * count, 24):
            name, tag = self._name(self._read('Q', field))
            yield Field(name, self._read('Q', field + 8), dict(_TAG.findall(tag)))

    def _read(self, layout: str, address: int) -> int:
        value: int = struct.unpack_from(f'<{layout}', self._data, address - self._shift)[0]
        return value

    def _name(self, address: int) -> tuple[str, str]:
        """A name and its tag."""
        size, at = read_varint(self._data, address - self._shift + 1)
        name = self._data[at : at + size].decode()
        if not self._read('B', address) & _HAS_TAG:
            return name, ''
        size, at = read_varint(self._data, at + size)
        return name, self._data[at : at + size].decode()
