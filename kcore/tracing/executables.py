"""What a tracer needs to change a new program: ELF headers, the auxiliary vector, and listings of machine code.

Source: elf(5), getauxval(3); the System V ABI for the stack at a program's entry.
"""

import errno
import operator
import struct
from typing import NamedTuple

from kcore.tracing.system import failure
from kcore.tracing.thread import Thread

WORD_BYTES = 8
ELF_HEADER = struct.Struct('<16sHHIQQQIHHHHHH')
_AT_NULL = 0
_VECTOR_BYTES_MAX = 1024
_FIRST_READ_BYTES = 1024


class ElfHeader(NamedTuple):
    """The fields of ELF_HEADER, which is Elf64_Ehdr. `ph` means the headers of segments, and `sh` of sections."""

    e_ident: bytes
    e_type: int
    e_machine: int
    e_version: int
    e_entry: int
    e_phoff: int
    e_shoff: int = 0
    e_flags: int = 0
    e_ehsize: int = ELF_HEADER.size
    e_phentsize: int = 0
    e_phnum: int = 0
    e_shentsize: int = 0
    e_shnum: int = 0
    e_shstrndx: int = 0


def machine_code(listing: str) -> bytes:
    """The bytes in the first column of an assembler's listing. A test assembles the second column, and compares."""
    return b''.join(bytes.fromhex(line.split()[0]) for line in listing.strip().splitlines())


def read_pointers(t: Thread, address: int) -> memoryview:
    """Read a list of pointers, without the NULL that ends it. Raises OSError."""
    size = _FIRST_READ_BYTES
    while True:
        data = t.read_some(address, size)
        words = memoryview(data)[: len(data) & -WORD_BYTES].cast('Q')
        try:
            return words[: operator.indexOf(words, 0)]
        except ValueError:
            if len(data) < size:
                raise failure(errno.EFAULT) from None
        size *= 2


class AuxiliaryVector:
    """A copy of the keys and values by which the kernel tells a new program about itself."""

    def __init__(self, t: Thread, stack: int) -> None:
        """Read the vector of a thread that has stopped at an exec. Raises OSError."""
        self._t = t
        # The stack has the number of arguments, the list of arguments, the list of variables, and then the vector.
        arguments = int.from_bytes(t.read(stack, WORD_BYTES), 'little')
        variables = stack + WORD_BYTES * (1 + arguments + 1)
        self._address = variables + WORD_BYTES * (len(read_pointers(t, variables)) + 1)
        data = t.read_some(self._address, _VECTOR_BYTES_MAX)
        words = memoryview(bytearray(data).ljust(_VECTOR_BYTES_MAX + WORD_BYTES, b'\0')).cast('Q')
        count = operator.indexOf(words[::2], _AT_NULL)
        self._words = words[: 2 * count]
        self.keys = self._words[::2]
        self.values = self._words[1::2]

    def __bytes__(self) -> bytes:
        """The vector with the entry AT_NULL that ends it."""
        return self._words.tobytes() + bytes(2 * WORD_BYTES)

    def store(self) -> None:
        """Write the changed `keys` and `values` back. Raises OSError."""
        self._t.write(self._address, self._words.tobytes())
