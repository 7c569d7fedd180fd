"""A pytest plugin that takes away what macOS lacks. psutil keeps /proc, because it has other sources there."""

import errno
import fcntl
import os
import select
import selectors
import socket
import sys

import psutil  # noqa: F401 — its Linux backend needs some of the names at import

LINUX_ONLY = {
    os: 'pipe2 O_PATH O_DIRECT O_NOATIME memfd_create pidfd_open eventfd fdatasync posix_fallocate splice '
    'sched_getaffinity getxattr setxattr listxattr setresuid setresgid waitid copy_file_range posix_fadvise',
    socket: 'AF_NETLINK AF_PACKET SOCK_CLOEXEC SOCK_NONBLOCK SO_PEERCRED SO_PASSCRED SO_MARK TCP_KEEPIDLE TCP_CORK '
    'TCP_USER_TIMEOUT TCP_INFO TCP_QUICKACK IP_TRANSPARENT MSG_CMSG_CLOEXEC MSG_ERRQUEUE',
    fcntl: 'F_SETPIPE_SZ F_GETPIPE_SZ',
    select: 'epoll',
}
SYMBOLS = ('inotify', 'prctl', 'signalfd', 'unshare', 'setns', 'umount2', 'fallocate', 'cap', 'pivot_root', 'syncfs')


def refuse(event: str, args: tuple) -> None:
    if event in {'open', 'os.listdir', 'os.scandir'} and str(args[0]).startswith(('/proc', '/sys', '/dev/shm')):
        if 'psutil' not in sys._getframe(1).f_code.co_filename:
            raise FileNotFoundError(errno.ENOENT, 'not on macOS', args[0])
    elif event in {'socket.bind', 'socket.connect'} and args[1][0] != '127.0.0.1':
        raise OSError(errno.EADDRNOTAVAIL, f'not on macOS: {args[1]}')
    elif event == 'ctypes.dlsym' and str(args[1]).startswith(SYMBOLS):
        raise AttributeError(f'not on macOS: {args[1]}')


for module, names in LINUX_ONLY.items():
    for name in names.split():
        vars(module).pop(name, None)
if hasattr(os, 'process_cpu_count'):
    os.process_cpu_count = os.cpu_count  # as CPython defines it without sched_getaffinity
selectors.DefaultSelector = selectors.PollSelector
sys.addaudithook(refuse)
