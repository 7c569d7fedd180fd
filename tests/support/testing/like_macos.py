"""Takes away what macOS lacks from the process that imports it. `platforms/mac.py` does that to every process.

It also serves as a pytest plugin. Each function below imitates one difference, and names its source.

The kernel stays Linux, and compiled code such as uvloop and LMDB stays that for Linux. So these are not imitated:
kqueue, file names that ignore case, the time that a full sync takes, the limit of 128 waiting connections, and that
only one of the listeners on a shared port gets connections.
"""

import ast
import collections
import errno
import fcntl
import importlib
import importlib.util
import os
import resource
import selectors
import shutil
import signal
import socket
import sys
import sysconfig
import tempfile
import time
import types
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any, NoReturn

import psutil

SYSTEM_MODULES = ('errno', 'fcntl', 'mmap', 'os', 'resource', 'select', 'signal', 'socket', 'termios', 'time')
LINUX_FUNCTIONS = (
    *('cap', 'clock_getcpuclockid', 'epoll', 'eventfd', 'fallocate', 'inotify', 'malloc_trim', 'mallopt', 'memfd'),
    *('pidfd', 'pivot_root', 'prctl', 'prlimit', 'process_vm', 'renameat2', 'sched_setaffinity', 'setns', 'signalfd'),
    *('statx', 'sync_file_range', 'syncfs', 'timerfd', 'umount2', 'unshare'),
)
"""The beginnings of the names that only Linux's C library has."""
LINUX_FILES = ('/proc/', '/sys/', '/dev/shm/', '/etc/machine-id/', '/etc/os-release/', '/etc/subuid/', '/etc/subgid/')
OWN_HOSTS = frozenset(('127.0.0.1', '::1', 'localhost', '0.0.0.0', '::', ''))
SOCKET_PATH_BYTES_MAX = 103
"""`sun_path` has 104 bytes, with the final zero. Source: unix(4)."""
OPEN_FILES = 256
OPEN_MAX = 10_240
F_FULLFSYNC = 51
PROCESS_AT_EXEC = os.getpid()


def wrap(owner: object, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a function or a method. The wrapper gets the real one as its first argument."""
    real = getattr(owner, name)

    def wrapped(*args: Any, **options: Any) -> Any:
        return wrapper(real, *args, **options)

    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if real in functions:
            functions.add(wrapped)
    setattr(owner, name, wrapped)


def declared(statements: Iterable[ast.stmt], platform: str) -> Iterator[str]:
    """The names that a stub file declares on a platform, for this version of Python."""
    system = types.SimpleNamespace(platform=platform, version_info=sys.version_info)
    for statement in statements:
        match statement:
            case ast.If(test=test, body=body, orelse=otherwise):
                holds = eval(compile(ast.Expression(test), 'stub', 'eval'), {'sys': system})
                yield from declared(body if holds else otherwise, platform)
            case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
                yield name
            case ast.AnnAssign(target=ast.Name(id=name)) | ast.Assign(targets=[ast.Name(id=name)]):
                yield name
            case ast.ImportFrom(names=aliases):
                yield from (alias.asname for alias in aliases if alias.asname)


def remove_linux_names() -> None:
    """Remove the names that the standard library has on Linux and not on macOS. Source: typeshed, as mypy ships it."""
    stubs = Path(importlib.util.find_spec('mypy').origin).parent / 'typeshed' / 'stdlib'
    for module in SYSTEM_MODULES:
        stub = stubs / ('os/__init__.pyi' if module == 'os' else f'{module}.pyi')
        statements = ast.parse(stub.read_text()).body
        for name in set(declared(statements, 'linux')) - set(declared(statements, 'darwin')):
            vars(importlib.import_module(module)).pop(name, None)
    if hasattr(os, 'process_cpu_count'):
        os.process_cpu_count = os.cpu_count  # as CPython defines it without sched_getaffinity
    # These modules have made their choice when they were imported.
    selectors.DefaultSelector = selectors.PollSelector
    tempfile._O_TMPFILE_WORKS = False
    shutil._copyxattr = lambda *_args, **_options: None


def refuse_linux_file(path: object, depth: int) -> None:
    """Raise FileNotFoundError for /proc and the like. psutil keeps them, because it has other sources on macOS.

    depth: how many frames lie between this function and the code that wants the file.
    """
    name = os.fsdecode(path) if isinstance(path, bytes) else str(path)
    if f'{name}/'.startswith(LINUX_FILES) and 'psutil' not in sys._getframe(depth + 1).f_code.co_filename:
        raise FileNotFoundError(errno.ENOENT, 'not on macOS', path)


def hide_linux_files() -> None:
    """Hide these files from the functions that have no audit event."""

    def checked(real: Callable[..., Any], path: object, *args: Any, **options: Any) -> Any:
        refuse_linux_file(path, depth=2)
        return real(path, *args, **options)

    for name in ('stat', 'lstat', 'readlink', 'statvfs'):
        wrap(os, name, checked)


def lacks_address(address: tuple[Any, ...] | str | bytes) -> bool:
    """Whether it is an abstract or a long name of a Unix socket, or a further address of the loopback interface."""
    if isinstance(address, tuple):
        return address[0] not in OWN_HOSTS
    path = os.fsencode(address)
    return path.startswith(b'\0') or len(path) > SOCKET_PATH_BYTES_MAX


def crash_if_forked(what: str) -> None:
    """End a fork without exec that uses a system library. Source: the manuals of `os.fork` and `urllib.request`."""
    if os.getpid() != PROCESS_AT_EXEC:
        os.write(2, f'not on macOS: {what} in a fork without exec\n'.encode())
        os._exit(128 + signal.SIGSEGV)


def audit(event: str, args: tuple[Any, ...]) -> None:
    if event in {'open', 'os.listdir', 'os.scandir'}:
        refuse_linux_file(args[0], depth=1)
    elif event in {'socket.bind', 'socket.connect', 'socket.sendto'} and lacks_address(args[1]):
        raise OSError(errno.EADDRNOTAVAIL, f'not on macOS: {args[1]!r}')
    elif event == 'socket.__new__' and args[2] == socket.SOCK_SEQPACKET:
        raise OSError(errno.EPROTONOSUPPORT, 'not on macOS: SOCK_SEQPACKET')
    elif event in {'socket.getaddrinfo', 'socket.gethostbyname'} and args[0] not in {None, '127.0.0.1', '::1'}:
        crash_if_forked('resolving a name')
    elif event == 'ctypes.dlsym' and str(args[1]).startswith(LINUX_FUNCTIONS):
        raise AttributeError(f'not on macOS: {args[1]}')


def know_only_fixed_clocks() -> None:
    """Refuse the clocks of other processes, whose ids are negative on Linux. Source: clock_gettime(3)."""

    def checked(real: Callable[[int], float], clock: int) -> float:
        if clock < 0:
            raise OSError(errno.EINVAL, 'not on macOS: the clock of another process')
        return real(clock)

    # time-machine overwrites these functions in memory, as C functions. With a wrapper that crashes the interpreter.
    def restore_for_time_machine(event: str, args: tuple[Any, ...]) -> None:
        if event == 'import' and args[0] == '_time_machine':
            vars(time).update(originals)

    originals = {name: getattr(time, name) for name in ('clock_gettime', 'clock_gettime_ns')}
    if '_time_machine' not in sys.modules:
        sys.addaudithook(restore_for_time_machine)
        for name in originals:
            wrap(time, name, checked)


def limit_open_files() -> None:
    """Begin with 256 descriptors. The hard limit is infinite, but more than OPEN_MAX may fail. Source: setrlimit(2)."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, hard))

    def get(real: Callable[[int], tuple[int, int]], which: int) -> tuple[int, int]:
        limits = real(which)
        return (limits[0], resource.RLIM_INFINITY) if which == resource.RLIMIT_NOFILE else limits

    def set_(real: Callable[[int, tuple[int, int]], None], which: int, limits: tuple[int, int]) -> None:
        if which != resource.RLIMIT_NOFILE:
            real(which, limits)
        elif 0 <= limits[0] <= OPEN_MAX:
            real(which, (min(limits[0], hard), hard))
        else:
            raise ValueError('current limit exceeds maximum limit')

    wrap(resource, 'getrlimit', get)
    wrap(resource, 'setrlimit', set_)


def offer_full_sync() -> None:
    """Add the request that empties the drive's cache, so that the code for it runs. Source: fcntl(2)."""

    def control(real: Callable[..., Any], fd: int, request: int, *args: Any) -> Any:
        return os.fsync(fd) if request == F_FULLFSYNC else real(fd, request, *args)

    fcntl.F_FULLFSYNC = F_FULLFSYNC
    wrap(fcntl, 'fcntl', control)


def drop_ignored_signals() -> None:
    """Let `sigwait` miss a SIGCHLD that has no handler. POSIX leaves that open, and BSD discards the signal."""

    def wait(real: Callable[[set[int]], int], numbers: Iterable[int]) -> int:
        is_ignored = not callable(signal.getsignal(signal.SIGCHLD))
        return real(set(numbers) - {signal.SIGCHLD} if is_ignored else set(numbers))

    wrap(signal, 'sigwait', wait)


def restrict_psutil() -> None:
    """Leave of psutil what an ordinary user has. Source: its manual and its `_psosx.py`."""
    memory = collections.namedtuple('memory', 'rss vms')
    full_memory = collections.namedtuple('full_memory', 'rss vms uss')

    def denied(*_args: object, **_options: object) -> NoReturn:
        raise psutil.AccessDenied(msg='not on macOS')

    def only_of_oneself(real: Callable[[psutil.Process], Any], process: psutil.Process) -> Any:
        return real(process) if process.pid == os.getpid() else denied()

    def without_shares(real: Callable[[psutil.Process], Any], process: psutil.Process) -> Any:
        found = only_of_oneself(real, process)
        return full_memory(found.rss, found.vms, found.uss)

    for name in ('cpu_affinity', 'cpu_num', 'io_counters', 'ionice', 'memory_maps', 'rlimit'):
        if hasattr(psutil.Process, name):
            delattr(psutil.Process, name)
    psutil.net_connections = denied
    wrap(psutil.Process, 'threads', only_of_oneself)
    wrap(psutil.Process, 'memory_full_info', without_shares)
    switches_of_cache = vars(psutil.Process.memory_info)  # `oneshot` uses them
    wrap(psutil.Process, 'memory_info', lambda real, process: memory(*real(process)[:2]))
    vars(psutil.Process.memory_info).update(switches_of_cache)


def name_the_system() -> None:
    """Say that this is macOS, and add the module that `urllib` then imports."""

    def proxies() -> dict[str, str]:
        crash_if_forked("reading the system's proxies")
        return {}

    sysconfig.get_config_vars()  # the name of their file has the real platform
    sys.modules['_scproxy'] = types.ModuleType('_scproxy')
    vars(sys.modules['_scproxy']).update(_get_proxies=proxies, _get_proxy_settings=lambda: {'exclude_simple': False})
    sys.platform = 'darwin'


remove_linux_names()
hide_linux_files()
know_only_fixed_clocks()
limit_open_files()
offer_full_sync()
drop_ignored_signals()
restrict_psutil()
name_the_system()
sys.addaudithook(audit)
