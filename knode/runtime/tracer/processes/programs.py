"""Exec: finds a program, its interpreters and its loader in the image, and has the launcher map them.

Source: execve(2), getauxval(3).
"""

import errno
import functools
import mmap
import os
import stat
import struct

from kcore.tracing.answers import PROCEED, RESTART_CALL, Answer, InjectedCall, Steps, WithPath
from kcore.tracing.executables import AuxiliaryVector, read_pointers
from kcore.tracing.registers import STACK
from kcore.tracing.system import AT_EMPTY_PATH, AT_FDCWD, AT_SYMLINK_NOFOLLOW, PATH_MAX, failure
from knode.runtime.tracer.files import handing, rights
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.loader import elf, launcher
from knode.runtime.tracer.loader.elf import Binary, Script
from knode.runtime.tracer.loader.launches import Launch, Program
from knode.runtime.tracer.threads import PodMemory, PodThread

_SCRIPTS_MAX = 5
PR_GET_AUXV = 0x41555856
_PR_SET_NAME = 15
_PROT_GROWSDOWN = 0x1000000
_EXECUTABLE_STACK = mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC | _PROT_GROWSDOWN
_OTHER_ROWS = 5
"""The most rows beside those that map files: the name, two of openat, the stack, and the jump."""
_AT_PHDR = 3
_AT_PHNUM = 5
_AT_BASE = 7
_AT_ENTRY = 9
_AT_UID = 11
_AT_EUID = 12
_AT_GID = 13
_AT_EGID = 14
_AT_SECURE = 23
_AT_EXECFN = 31


@functools.lru_cache(256)
def _read_shared(host: bytes, base: int) -> Script | Binary:
    with open(host, 'rb', buffering=0) as file:
        return elf.read(file.fileno(), base)


def _read(t: PodThread, node: Node, base: int) -> tuple[Program, Script | Binary]:
    if node.kind != stat.S_IFREG or node.tree in t.view.without_programs:
        raise failure({0: errno.ENOENT, stat.S_IFLNK: errno.ELOOP}.get(node.kind, errno.EACCES))
    rights.check(t, node, os.X_OK)
    if node.shared and not node.tree.shows_machine and node.tree in t.container.trees:
        return Program(node, None), _read_shared(node.host, base)
    held = Held(os.open(pinned.found(node), os.O_RDONLY | os.O_NONBLOCK))
    return Program(node, held), elf.read(held.fd, base)


def _exec(t: PodThread, at: int, flags: int) -> Answer:
    """Let the kernel execute the launcher. All that can fail is checked here, while the caller can get an error."""
    name = t.text(at)
    directory = t.directory(at)
    if not name and flags & AT_EMPTY_PATH:
        node = t.view.opened(t, directory)
    else:
        node = t.view.find(t, directory, name, not flags & AT_SYMLINK_NOFOLLOW)
    program, content = _read(t, node, launcher.PROGRAM)
    if directory != AT_FDCWD and not name.startswith(b'/'):  # the path by which an interpreter can open its script
        name = (b'/dev/fd/%d/%s' % (directory, name)).rstrip(b'/')
    words = [name]
    scripts = 0
    while isinstance(content, Script):
        scripts += 1
        if scripts > _SCRIPTS_MAX:
            return -errno.ELOOP
        words = content.words + words
        program, content = _read(t, t.view.find(t, AT_FDCWD, words[0], True), launcher.PROGRAM)
    files = [(program, content)]
    if content.loader:
        loader, code = _read(t, t.view.find(t, AT_FDCWD, content.loader, True), launcher.LOADER)
        if isinstance(code, Script):
            return -errno.ELIBBAD
        files.append((loader, code))
    if scripts:
        t.change(at + 1, _script_arguments(t, words, t.arguments[at + 1]))
    t.launch = Launch(name, files, rights.user_after_exec(t, program.node), {})
    if any(file.held for file, _ in files):
        return _open_first(t, at, t.launch)
    return WithPath(at, t.container.pod.launcher)


def _open_first(t: PodThread, at: int, launch: Launch) -> Steps:
    """Have the thread open the files before the exec. Its parent may remove them as soon as that has succeeded."""
    try:
        for (node, held, _), _ in launch.files:
            if held:
                fd = launch.opened[held] = yield from handing.open_file(t, node, os.O_RDONLY)
                if not os.path.samestat(os.stat(handing.path_of(t, fd)), os.fstat(held.fd)):
                    raise failure(errno.ENOENT)
        t.change_text(at, t.container.pod.launcher)
        result = yield PROCEED
    except OSError as e:
        # A file that was there a moment ago has been removed or replaced, so the thread looks for it again.
        result = RESTART_CALL if e.errno == errno.ENOENT else -(e.errno or errno.EIO)
    for fd in launch.opened.values():
        yield InjectedCall('close', fd)
    return result


def _script_arguments(t: PodThread, first: list[bytes], address: int) -> int:
    """Make a list of arguments in which `first` replaces the script's first one."""
    others = read_pointers(t, address)[1:] if address else ()
    new = [*(t.put(word + b'\0') for word in first), *others, 0]
    packed = struct.pack(f'{len(new)}Q', *new)
    if t.used + len(packed) <= PATH_MAX:
        return t.put(packed)
    if launcher.LONG_ARGUMENTS + len(packed) > launcher.DATA + launcher.DATA_BYTES:
        raise failure(errno.E2BIG)
    t.write(launcher.LONG_ARGUMENTS, packed)
    return launcher.LONG_ARGUMENTS


def executed(t: PodThread) -> None:
    """Tell the launcher what to map, once the kernel has put it into the process. Raises OSError."""
    launch = t.launch
    assert launch
    t.leave_memory()
    t.memory = PodMemory()
    t.user = launch.user
    t.process.dumpable = 1
    program, binary = launch.files[0]
    # The root stays writable until the first exec, because the shim creates the working directory in it.
    t.container.view.root.tree.read_only = t.container.settings.read_only_root
    t.load()
    stack = t.registers[STACK]
    uids, gids = t.user.ids
    values = {
        _AT_PHDR: binary.headers,
        _AT_PHNUM: binary.header_count,
        _AT_BASE: launcher.LOADER if binary.loader else 0,
        _AT_ENTRY: binary.entry,
        _AT_UID: uids.real,
        _AT_EUID: uids.effective,
        _AT_GID: gids.real,
        _AT_EGID: gids.effective,
        _AT_SECURE: int(t.user.is_secure),
        _AT_EXECFN: _write_table(t, launch, stack),
    }
    vector = AuxiliaryVector(t, stack)  # the kernel has described the launcher and the real user
    for place, key in enumerate(vector.keys.tolist()):
        if key in values:
            vector.values[place] = values[key]
    vector.store()
    t.process.program = Program(program.node, program.held, bytes(vector))


def get_vector(t: PodThread) -> Steps:
    """Serve PR_GET_AUXV. The kernel checks the arguments and gives the size, if it has this option."""
    _, address, capacity, _, _, _ = t.arguments
    size = yield PROCEED
    if size > 0 and capacity and t.process.program:
        t.write(address, t.process.program.vector[:capacity])
    return size


def _write_table(t: PodThread, launch: Launch, stack: int) -> int:
    """Write the launcher's calls. Returns the address of the program's name."""
    files = tuple(
        [(launch.opened[file.held] if file.held else file.node.host, binary) for file, binary in launch.files]
    )
    table, name = _table(launch.name, files, stack if launch.files[0][1].runs_stack else 0)
    t.write(launcher.DATA, table)
    return name


@functools.lru_cache(32)  # a script runs the same few programs again and again
def _table(name: bytes, files: tuple[tuple[bytes | int, Binary], ...], executable_stack: int) -> tuple[bytes, int]:
    """The launcher's calls with their strings after them, and the address of `name`, which is the first string.

    files:  each with its path, or with the descriptor that the process has for it.
    """
    size = sum(len(binary.rows) for _, binary in files) + _OTHER_ROWS * launcher.ROW.size
    address = launcher.DATA + size
    texts = name + b'\0'
    rows = elf.row('prctl', _PR_SET_NAME, address + name.rfind(b'/') + 1)
    for path, binary in files:
        if isinstance(path, int):
            rows += elf.with_descriptor(binary.rows, path)
            continue
        rows += elf.row('openat', AT_FDCWD, address + len(texts)) + binary.rows
        texts += path + b'\0'
    if executable_stack:
        rows += elf.row('mprotect', executable_stack & -mmap.PAGESIZE, mmap.PAGESIZE, _EXECUTABLE_STACK)
    rows += launcher.ROW.pack(launcher.JUMP, files[-1][1].entry, 0, 0, 0, 0, 0)
    return rows.ljust(size, b'\0') + texts, address


def execve(t: PodThread) -> Answer:
    return _exec(t, at=0, flags=0)


def execveat(t: PodThread) -> Answer:
    return _exec(t, at=1, flags=t.arguments[4])
