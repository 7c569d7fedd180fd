"""Prepares each new program of the command: it maps the shared memory, and reads its clock from there.

Programs read the clock through the vDSO, a library that the kernel maps into each process. On x86-64 the process's copy
gets other code. Elsewhere the vDSO is hidden, so that the program makes system calls, which is slower.
Source: vdso(7), elf(5).
"""

import contextlib
import mmap
import os
import struct

from kcore.tracing import system
from kcore.tracing.answers import InjectedCall, Steps
from kcore.tracing.executables import ELF_HEADER, AuxiliaryVector, ElfHeader, machine_code
from kcore.tracing.registers import STACK
from kcore.tracing.syscalls import AARCH64
from kubeling.lockstep.contract import MEMORY_BYTES
from kubeling.lockstep.threads import CommandThread

X86_CLOCK = """
4c8b0597000000    read: mov r8, [rip + page]
498b4008          mov rax, [r8 + 8]
488d90e8030000    again: lea rdx, [rax + 1000]
493b10            cmp rdx, [r8]
490f4c10          cmovl rdx, [r8]
f0490fb15008      lock cmpxchg [r8 + 8], rdx
75ea              jne again
490faf4810        imul rcx, [r8 + 16]
488d040a          lea rax, [rdx + rcx]
31d2              xor edx, edx
b900ca9a3b        mov ecx, 1000000000
48f7f1            div rcx
c3                ret
83ff0b            clock_gettime: cmp edi, 11
7726              ja kernel
b8f30b0000        mov eax, 0xbf3
0fa3f8            bt eax, edi
731c              jnc kernel
b821090000        mov eax, 0x921
31c9              xor ecx, ecx
0fa3f8            bt eax, edi
0f92c1            setc cl
e8aaffffff        call read
488906            mov [rsi], rax
48895608          mov [rsi + 8], rdx
31c0              zero: xor eax, eax
c3                ret
b8e4000000        kernel: mov eax, 228
0f05              syscall
c3                ret
4885ff            gettimeofday: test rdi, rdi
74f0              jz zero
b901000000        mov ecx, 1
e889ffffff        call read
488907            mov [rdi], rax
89d0              mov eax, edx
31d2              xor edx, edx
b9e8030000        mov ecx, 1000
f7f1              div ecx
48894708          mov [rdi + 8], rax
ebd2              jmp zero
b901000000        time: mov ecx, 1
e86bffffff        call read
4885ff            test rdi, rdi
7403              jz done
488907            mov [rdi], rax
c3                done: ret
"""
"""`read` returns seconds in rax and nanoseconds in rdx; of the wall time if rcx is 1. The masks 0xbf3 and 0x921 are
`waits.CLOCKS` and `waits.WALL_CLOCKS`. `page` follows the code, and holds the address of the shared memory."""
_HAS_CODE = not AARCH64
_FUNCTIONS = ('clock_gettime', 'gettimeofday', 'time')
_JUMP = struct.Struct('<Bi')
"""A jump: _JMP_REL32, and the distance from the end of the instruction."""
_JMP_REL32 = 0xE9
_SECTION = struct.Struct('<4xI16xQQI20x')
"""Of Elf64_Shdr: sh_type, sh_offset, sh_size and sh_link."""
_SYMBOL = struct.Struct('<I4xQ8x')
"""Of Elf64_Sym: st_name and st_value."""
_WORD = struct.Struct('Q')
_SHT_DYNSYM = 11
_AT_IGNORE = 1
_AT_SYSINFO_EHDR = 33
_BELOW_STACK = 512
"""A distance from the stack pointer that is beyond the 128 bytes which a function may use there."""


def prepare(t: CommandThread, shared: int, *, virtual: bool) -> Steps:
    """Take over the clock of a thread that has stopped at an exec. Raises OSError.

    Returns the steps that map the monitor's descriptor `shared`. They can wait for the program's first call, because no
    program reads the clock before that.
    """
    t.memory.open(t.tid)  # a later read would report any refusal as a bad address
    t.load()
    page = _take_over_vdso(t) if virtual else 0
    return _map_memory(t, shared, page)


def _map_memory(t: CommandThread, shared: int, page: int) -> Steps:
    path = t.registers[STACK] - _BELOW_STACK  # it has no slot yet, but still the large stack that the kernel made
    t.write(path, f'/proc/{os.getpid()}/fd/{shared}\0'.encode())
    descriptor = _checked((yield InjectedCall('openat', system.AT_FDCWD, path, os.O_RDWR)))
    access = mmap.PROT_READ | mmap.PROT_WRITE
    t.base = _checked((yield InjectedCall('mmap', 0, MEMORY_BYTES, access, mmap.MAP_SHARED, descriptor)))
    if page:
        t.write(page, _WORD.pack(t.base))
    return (yield InjectedCall('close', descriptor))


def _checked(result: int) -> int:
    if result < 0:
        raise system.failure(-result)
    return result


def _take_over_vdso(t: CommandThread) -> int:
    """Patch the vDSO and return the address of `page`, or else hide it and return 0."""
    vector = AuxiliaryVector(t, t.registers[STACK])
    if _AT_SYSINFO_EHDR not in vector.keys:
        return 0
    entry = vector.keys.tolist().index(_AT_SYSINFO_EHDR)
    if _HAS_CODE:
        with contextlib.suppress(OSError, LookupError):  # the kernel forbids writes to code, or has an unusual vDSO
            return _patch(t, vector.values[entry])
    vector.keys[entry] = _AT_IGNORE
    vector.store()
    return 0


def _patch(t: CommandThread, vdso: int) -> int:
    """Put the code in place of the section headers, which no loader reads, and let the functions jump there.

    The functions themselves can be too short to hold it. Returns the address of `page`.
    """
    header = ElfHeader(*ELF_HEADER.unpack(t.read(vdso, ELF_HEADER.size)))
    room = header.e_shnum * _SECTION.size
    code = machine_code(X86_CLOCK)
    if room < len(code) + _WORD.size:
        raise LookupError('the vDSO has too few sections')
    symbols = _symbols(t.read(vdso, header.e_shoff + room), header)
    t.write(vdso + header.e_shoff, code)
    for name in _FUNCTIONS:
        old = symbols[f'__vdso_{name}'.encode()]
        lines_before = X86_CLOCK.partition(f' {name}:')[0].rpartition('\n')[0]
        new = header.e_shoff + len(machine_code(lines_before))
        t.write(vdso + old, _JUMP.pack(_JMP_REL32, new - old - _JUMP.size))
    return vdso + header.e_shoff + len(code)


def _symbols(image: bytes, header: ElfHeader) -> dict[bytes, int]:
    """The offset of each function in the vDSO, by its name. Raises LookupError."""
    sections = list(_SECTION.iter_unpack(image[header.e_shoff :]))
    by_type = {kind: rest for kind, *rest in sections}
    table, size, section_of_names = by_type[_SHT_DYNSYM]
    _, names, _, _ = sections[section_of_names]
    symbols = _SYMBOL.iter_unpack(image[table : table + size])
    return {image[names + name :].partition(b'\0')[0]: offset for name, offset in symbols}
