"""The launcher: the small program that the kernel runs at every exec, in place of the image's program.

The kernel would look for a program's loader on the machine. So the launcher maps both itself, by making the system
calls of a table that the tracer has written. It stays in the process, and gives the tracer memory for arguments there.
Source: elf(5); the System V ABI of each architecture for the registers at a program's entry.
"""

import struct

from kcore.tracing.executables import ELF_HEADER, ElfHeader, machine_code
from kcore.tracing.stops import SERIES_CALL, X86_RESTORE, X86_SERIES
from kcore.tracing.syscalls import AARCH64

PROGRAM = 0x30_0000_0000 if AARCH64 else 0x5550_0000_0000
"""Where a position-independent program is mapped. The heaps of Go and Java, and the sanitizers, leave this free."""
LOADER = PROGRAM + (8 << 30)
CODE = PROGRAM + (12 << 30)
DATA = CODE + (64 << 10)
"""The start of the writable memory, and of the table of calls."""
SLOTS = DATA + (32 << 10)
SLOT_BYTES = 8448
"""The memory of one thread: saved registers, and two paths."""
SLOTS_MAX = 8192
"""The most threads of one process that can make calls with a path."""
LONG_ARGUMENTS = SLOTS + SLOTS_MAX * SLOT_BYTES
"""Room for the arguments of a script that do not fit into a slot."""
DATA_BYTES = LONG_ARGUMENTS + (4 << 20) - DATA

ROW = struct.Struct('7q')
"""A row of the table: the number of a call and its arguments."""
OPENED = -2
"""As first or fifth argument: the result of the latest openat."""
JUMP = -1
"""As the number of a call: the last row, which jumps to its first argument."""

_EM_X86_64 = 62
_EM_AARCH64 = 183
MACHINE = _EM_AARCH64 if AARCH64 else _EM_X86_64
MAGIC = b'\x7fELF\2\1'
"""The start of an ELF file for 64 bits, with the lowest byte first."""
_EV_CURRENT = 1
ET_EXEC = 2
SEGMENT = struct.Struct('<IIQQQQQQ')
"""Elf64_Phdr. `elf` names its fields."""
PT_LOAD = 1
PT_GNU_STACK = 0x6474E551
PF_X = 1
PF_W = 2
PF_R = 4

X86_LOAD = """
488d1df9fe0000    start: lea rbx, [rip + start + 0xff00]
488b03            next: mov rax, [rbx]
488b7b08          mov rdi, [rbx + 8]
488b7310          mov rsi, [rbx + 16]
488b5318          mov rdx, [rbx + 24]
4c8b5320          mov r10, [rbx + 32]
4c8b4328          mov r8, [rbx + 40]
4c8b4b30          mov r9, [rbx + 48]
4883c338          add rbx, 56
4885c0            test rax, rax
782f              js done
4883fffe          cmp rdi, -2
490f44fc          cmove rdi, r12
4983f8fe          cmp r8, -2
4d0f44c4          cmove r8, r12
0f05              syscall
48817bc801010000  cmp qword ptr [rbx - 56], 257
4c0f44e0          cmove r12, rax
4885c0            test rax, rax
79b9              jns next
bf7f000000        mov edi, 127
b8e7000000        mov eax, 231
0f05              syscall
ffe7              done: jmp rdi
"""
"""Makes the call of each row. rbx points to the next row, beginning at DATA. r12 keeps the result of openat (257), and
replaces OPENED (-2). After a failure it calls exit_group (231) with 127, as a loader does."""
ARM_LOAD = """
13f80710          start: adr x19, start + 0xff00
688640f8          next: ldr x8, [x19], 8
6006c1a8          ldp x0, x1, [x19], 16
620ec1a8          ldp x2, x3, [x19], 16
6416c1a8          ldp x4, x5, [x19], 16
8801f8b7          tbnz x8, 63, done
1f0800b1          cmn x0, 2
8002809a          csel x0, x20, x0, eq
9f0800b1          cmn x4, 2
8402849a          csel x4, x20, x4, eq
010000d4          svc 0
1fe100f1          cmp x8, 56
1400949a          csel x20, x0, x20, eq
80feffb6          tbz x0, 63, next
e00f80d2          mov x0, 127
c80b80d2          mov x8, 94
010000d4          svc 0
f00300aa          done: mov x16, x0
000080d2          mov x0, 0
00021fd6          br x16
"""
"""The same with x19 and x20. Here openat is 56 and exit_group 94. A program takes x0 for a function to call at its
exit, so that is cleared."""


_HEADERS_BYTES = 256
_LOAD = machine_code(ARM_LOAD if AARCH64 else X86_LOAD)
_RESTORE = b'' if AARCH64 else machine_code(X86_RESTORE)
_CODE = _LOAD if AARCH64 else _LOAD + machine_code(X86_SERIES) + _RESTORE
ENTRY = CODE + _HEADERS_BYTES
FREE_CALL = ENTRY + _LOAD.index(machine_code('010000d4 svc 0' if AARCH64 else '0f05 syscall'))
"""The address of an instruction whose calls the filter does not stop."""
RESTORING = range(ENTRY + len(_CODE) - len(_RESTORE), ENTRY + len(_CODE))
"""The addresses of the code that `kcore.tracing.stops` lets changed calls return through."""
FREE_CALLS = (FREE_CALL,) if AARCH64 else (FREE_CALL, RESTORING.start + SERIES_CALL)
"""All instructions whose calls the filter does not stop."""


def content() -> bytes:
    """The launcher as an ELF file."""
    size = _HEADERS_BYTES + len(_CODE)
    segments = (
        SEGMENT.pack(PT_LOAD, PF_R | PF_X, 0, CODE, CODE, size, size, DATA - CODE),
        SEGMENT.pack(PT_LOAD, PF_R | PF_W, 0, DATA, DATA, 0, DATA_BYTES, DATA - CODE),
        SEGMENT.pack(PT_GNU_STACK, PF_R | PF_W, 0, 0, 0, 0, 0, 16),
    )
    header = ElfHeader(
        e_ident=MAGIC + bytes([_EV_CURRENT]),
        e_type=ET_EXEC,
        e_machine=MACHINE,
        e_version=_EV_CURRENT,
        e_entry=ENTRY,
        e_phoff=ELF_HEADER.size,
        e_phentsize=SEGMENT.size,
        e_phnum=len(segments),
    )
    return b''.join((ELF_HEADER.pack(*header), *segments)).ljust(_HEADERS_BYTES, b'\0') + _CODE
