"""Takes away what macOS lacks from the process that imports it. `platforms/mac.py` does that to every process.

It also serves as a pytest plugin. psutil keeps /proc, because it has other sources there.
Source of the names: typeshed's conditions on `sys.platform`.
"""

import errno
import fcntl
import os
import resource
import select
import selectors
import shutil
import signal
import socket
import sys
import sysconfig
import tempfile
import time
import types

import psutil  # noqa: F401 — its Linux backend needs some of the names at import

LINUX_ONLY = {
    os: 'pipe2 O_PATH O_DIRECT O_NOATIME O_TMPFILE memfd_create pidfd_open eventfd fdatasync posix_fallocate splice '
    'sched_getaffinity sched_setaffinity sched_getscheduler getxattr setxattr listxattr removexattr setresuid '
    'setresgid getresuid getresgid waitid copy_file_range posix_fadvise POSIX_FADV_DONTNEED ST_NOEXEC unshare setns',
    socket: 'AF_NETLINK AF_PACKET SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED SO_PASSCRED SO_MARK TCP_KEEPIDLE TCP_CORK '
    'TCP_USER_TIMEOUT TCP_INFO TCP_QUICKACK IP_TRANSPARENT MSG_CMSG_CLOEXEC MSG_ERRQUEUE MSG_FASTOPEN NETLINK_ROUTE '
    'SO_BINDTODEVICE SO_DOMAIN SO_PROTOCOL',
    fcntl: 'F_SETPIPE_SZ F_GETPIPE_SZ F_NOTIFY DN_DELETE DN_MULTISHOT',
    select: 'epoll EPOLLIN',
    signal: 'SIGRTMIN SIGRTMAX SIGPWR sigtimedwait sigwaitinfo pidfd_send_signal',
    errno: 'ELIBBAD EUCLEAN',
    resource: 'prlimit RUSAGE_THREAD',
    time: 'CLOCK_BOOTTIME',
}
SYMBOLS = ('inotify', 'prctl', 'signalfd', 'unshare', 'setns', 'umount2', 'fallocate', 'cap', 'pivot_root', 'syncfs')
OPEN_FILES = 256
SOCKET_PATH_MAX = 103


def lacks(address: tuple | str | bytes) -> bool:
    """Whether it is an abstract or a long name of a Unix socket, or a further address of the loopback interface."""
    if isinstance(address, tuple):
        return address[0] not in {'127.0.0.1', '::1', 'localhost', '0.0.0.0', ''}
    return os.fsencode(address).startswith(b'\0') or len(address) > SOCKET_PATH_MAX


def refuse_kernel_file(path: object) -> None:
    is_kernels = str(path).startswith(('/proc', '/sys', '/dev/shm'))
    if is_kernels and 'psutil' not in sys._getframe(2).f_code.co_filename:
        raise FileNotFoundError(errno.ENOENT, 'not on macOS', path)


def refuse(event: str, args: tuple) -> None:
    if event in {'open', 'os.listdir', 'os.scandir'}:
        refuse_kernel_file(args[0])
    elif event in {'socket.bind', 'socket.connect'} and lacks(args[1]):
        raise OSError(errno.EADDRNOTAVAIL, f'not on macOS: {args[1]!r}')
    elif event == 'socket.__new__' and args[2] == socket.SOCK_SEQPACKET:
        raise OSError(errno.EPROTONOSUPPORT, 'not on macOS: SOCK_SEQPACKET')
    elif event == 'ctypes.dlsym' and str(args[1]).startswith(SYMBOLS):
        raise AttributeError(f'not on macOS: {args[1]}')


def hide_kernel_files(name: str) -> None:
    """Wrap a function of `os` that has no audit event."""
    real = getattr(os, name)

    def checked(path, *args, **options):
        refuse_kernel_file(path)
        return real(path, *args, **options)

    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if real in functions:
            functions.add(checked)
    setattr(os, name, checked)


for module, names in LINUX_ONLY.items():
    for name in names.split():
        vars(module).pop(name, None)
for name in ('stat', 'lstat', 'readlink'):
    hide_kernel_files(name)
if hasattr(os, 'process_cpu_count'):
    os.process_cpu_count = os.cpu_count  # as CPython defines it without sched_getaffinity
# These modules choose at their import, which pytest does before it loads a plugin.
selectors.DefaultSelector = selectors.PollSelector
tempfile._O_TMPFILE_WORKS = False
shutil._copyxattr = lambda *_args, **_options: None
resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
sysconfig.get_config_vars()  # the name of their file has the real platform
sys.modules['_scproxy'] = types.ModuleType('_scproxy')
vars(sys.modules['_scproxy']).update(_get_proxies=dict, _get_proxy_settings=lambda: {'exclude_simple': False})
sys.platform = 'darwin'
sys.addaudithook(refuse)
