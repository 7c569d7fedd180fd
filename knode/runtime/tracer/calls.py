"""The table of system calls. A call without a row goes straight to the kernel, unless it is newer than NEWEST.

A row has the call's name, its numbers on x86-64 and on aarch64, its handler, and what it lacks. `rows` explains all
fields. The filter (`dispatch`) and the manual's page traced-calls.md are made from this table.
Source: the kernel's asm/unistd_64.h and asm-generic/unistd.h; a test compares them.
"""

import errno
import signal
import socket

from kcore.tracing.seccomp import NEW_NAMESPACES
from kcore.tracing.system import SO_PEERCRED
from knode.runtime.tracer.files import attributes, listing, naming, opening, status
from knode.runtime.tracer.processes import ids, machine, pids, programs, signals
from knode.runtime.tracer.processes.ipc import Ipc
from knode.runtime.tracer.rows import Row, if_among, if_flags, if_given, unless_among, with_error
from knode.runtime.tracer.sockets import ipv6_headers, messages, unix
from knode.runtime.tracer.sockets.inet import Connections
from knode.runtime.tracer.sockets.interfaces import IOCTLS
from knode.runtime.tracer.sockets.known import RECENT_MAX
from knode.runtime.tracer.sockets.messages import Messages
from knode.runtime.tracer.sockets.unix import Unix

NEWEST = 462
"""The last call of Linux 6.12. A later one may take a path, so without a row it fails with ENOSYS."""

_AF_NETLINK = 16
_IF_OF_MACHINE = if_among(
    {0: [_AF_NETLINK], 2: [machine.NETLINK_AUDIT, messages.NETLINK_SOCK_DIAG]},
    otherwise=if_among({0: [messages.AF_PACKET]}),
)
_CLONE_UNTRACED = 0x800000
_FS_IOC_SETFLAGS = 0x40086602
_FS_IOC_FSSETXATTR = 0x401C5820
_IF_CHATTR = with_error(errno.ENOTSUP, {1: (_FS_IOC_SETFLAGS, _FS_IOC_FSSETXATTR)})
"""These requests would change a file of the image through a descriptor for reading."""
_IF_ADDRESS_OR_MUSL = if_among({2: [messages.MUSL_NETLINK_BYTES], 3: [socket.MSG_DONTWAIT]}, otherwise=if_given(4))
_IF_SECOND_IS_1 = if_among({1: [1]})
_UNLESS_PREEMPTING = if_among({0: [1]}, otherwise=unless_among({2: [signal.SIGURG]}))
"""Go preempts its threads with this signal, which others ignore."""
_IF_CLOCK_OF_1 = if_among({0: pids.CLOCKS_OF_INIT})
_IF_INTERFACE_OR_PID = if_among({1: (*IOCTLS, *pids.IOCTLS)})
_IF_ABOUT_INTERFACES = if_among(
    {1: [messages.SOL_NETLINK], 2: [messages.NETLINK_GET_STRICT_CHK, messages.NETLINK_ADD_MEMBERSHIP]},
    otherwise=if_among({1: [socket.SOL_SOCKET], 2: [messages.SO_BINDTODEVICE]}),
)
_IF_SERVED_OPTION = if_among({1: [socket.IPPROTO_IPV6], 2: list(ipv6_headers.OPTIONS)}, otherwise=_IF_ABOUT_INTERFACES)

_REFUSED = 'It is refused.'
_MISSING = 'It is missing.'
_OPEN = (
    'When a file of the image is first written, its readers follow with their locks of `flock`, but lose those of '
    '`fcntl` and may no longer share an offset. Until then, all pods of that image share its locks.'
)
_WATCH = "In a stand-in, the first change of a machine's file shows as its creation, and its removal does not show."
_DEVICE = 'A device file is refused.'
_LISTS = 'A POSIX ACL can grant access, but not deny it.'
_EXEC = 'A 32-bit program fails with ENOEXEC.'
_NAMESPACE = 'A new namespace is refused.'
_NO_RIGHTS = 'Capabilities have no effect in the kernel.'
_PID = "All process ids but 1 are the machine's."
_TID = "A futex that is robust or inherits priority must hold the machine's id of thread 1. The C library uses that."
_SIGNALFD = "A `signalfd` shows the sender with the machine's ids."
_THREAD = 'SIGURG is not checked, and does not pass between a container and its exec commands.'
_INSPECT = 'With Landlock, it works only among the descendants of one first process or exec command.'
_IPC = "The ids and the limits are the machine's."
_KINDS = 'There is no audit log. `AF_PACKET` is refused. A request of `NETLINK_SOCK_DIAG` fails with ECONNREFUSED.'
_FAST_OPEN = '`MSG_FASTOPEN` fails with EOPNOTSUPP.'
_CONNECT = 'IPv6 reaches only localhost. While it waits for a Unix socket, a signal may not make it fail with EINTR.'
_FIRST_ONLY = 'With addresses, it sends one message at a time.'
_SENDER = f'A UDP socket remembers its last {RECENT_MAX:,} peers. A Unix sender shows its name and ids on the machine.'
_PEER = "`SO_PEERCRED` shows a peer in another pod with the caller's user."
_STRICT = '`NETLINK_GET_STRICT_CHK` fails with ENOPROTOOPT. `SO_BINDTODEVICE` has no effect.'
_CHATTR = 'The requests of `chattr` fail with EOPNOTSUPP.'

FILES = (
    Row('open', 2, None, opening.open_, _OPEN),
    Row('openat', 257, 56, opening.openat, _OPEN),
    Row('openat2', 437, 437, opening.openat2, _OPEN),
    Row('creat', 85, None, opening.creat),
    Row('chdir', 80, 49, opening.chdir),
    Row('fchdir', 81, 50, opening.chdir),
    Row('chroot', 161, 51, opening.chroot),
    Row('getcwd', 79, 17, opening.getcwd),
    Row('truncate', 76, 45, opening.truncate),
    Row('umask', 95, 166, opening.umask),
    Row('inotify_add_watch', 254, 27, opening.inotify_add_watch, _WATCH),
    Row('stat', 4, None, status.stat),
    Row('lstat', 6, None, status.lstat),
    Row('fstat', 5, 80, status.fstat),
    Row('newfstatat', 262, 79, status.newfstatat),
    Row('statx', 332, 291, status.statx),
    Row('access', 21, None, status.access),
    Row('faccessat', 269, 48, status.faccessat),
    Row('faccessat2', 439, 439, status.faccessat2),
    Row('readlink', 89, None, status.readlink),
    Row('readlinkat', 267, 78, status.readlinkat),
    Row('statfs', 137, 43, status.statfs, "It describes the machine's file system, and not an overlay."),
    Row('getdents', 78, None, listing.getdents),
    Row('getdents64', 217, 61, listing.getdents),
    Row('mkdir', 83, None, naming.mkdir),
    Row('mkdirat', 258, 34, naming.mkdirat),
    Row('mknod', 133, None, naming.mknod, _DEVICE),
    Row('mknodat', 259, 33, naming.mknodat, _DEVICE),
    Row('symlink', 88, None, naming.symlink),
    Row('symlinkat', 266, 36, naming.symlinkat),
    Row('link', 86, None, naming.link),
    Row('linkat', 265, 37, naming.linkat),
    Row('unlink', 87, None, naming.unlink),
    Row('unlinkat', 263, 35, naming.unlinkat),
    Row('rmdir', 84, None, naming.rmdir),
    Row('rename', 82, None, naming.rename),
    Row('renameat', 264, 38, naming.renameat),
    Row('renameat2', 316, 276, naming.renameat2, '`RENAME_WHITEOUT` fails with EINVAL.'),
    Row('chmod', 90, None, attributes.chmod),
    Row('fchmod', 91, 52, attributes.chmod),
    Row('fchmodat', 268, 53, attributes.fchmodat),
    Row('fchmodat2', 452, 452, attributes.fchmodat2),
    Row('chown', 92, None, attributes.chown),
    Row('lchown', 94, None, attributes.chown),
    Row('fchown', 93, 55, attributes.chown),
    Row('fchownat', 260, 54, attributes.fchownat),
    Row('utime', 132, None, attributes.utimes),
    Row('utimes', 235, None, attributes.utimes),
    Row('futimesat', 261, None, attributes.utimensat),
    Row('utimensat', 280, 88, attributes.utimensat),
    Row('setxattr', 188, 5, attributes.setxattr, _LISTS),
    Row('lsetxattr', 189, 6, attributes.setxattr, _LISTS),
    Row('fsetxattr', 190, 7, attributes.setxattr, _LISTS),
    Row('getxattr', 191, 8, attributes.getxattr),
    Row('lgetxattr', 192, 9, attributes.getxattr),
    Row('fgetxattr', 193, 10, attributes.getxattr),
    Row('listxattr', 194, 11, attributes.listxattr),
    Row('llistxattr', 195, 12, attributes.listxattr),
    Row('flistxattr', 196, 13, attributes.listxattr),
    Row('removexattr', 197, 14, attributes.removexattr),
    Row('lremovexattr', 198, 15, attributes.removexattr),
    Row('fremovexattr', 199, 16, attributes.removexattr),
    Row('mount', 165, 40, machine.refuse, _REFUSED),
    Row('umount2', 166, 39, machine.refuse, _REFUSED),
    Row('pivot_root', 155, 41, machine.refuse, _REFUSED),
    Row('swapon', 167, 224, machine.refuse, _REFUSED),
    Row('swapoff', 168, 225, machine.refuse, _REFUSED),
    Row('quotactl', 179, 60, machine.refuse, _REFUSED),
    Row('fanotify_init', 300, 262, machine.refuse, _REFUSED),
    Row('fanotify_mark', 301, 263, machine.refuse, _REFUSED),
    Row('open_by_handle_at', 304, 265, machine.refuse, _REFUSED),
    Row('name_to_handle_at', 303, 264, None, _MISSING),
    Row('io_uring_setup', 425, 425, None, _MISSING),
    Row('io_uring_enter', 426, 426, None, _MISSING),
    Row('io_uring_register', 427, 427, None, _MISSING),
    Row('open_tree', 428, 428, None, _MISSING),
    Row('move_mount', 429, 429, None, _MISSING),
    Row('fsopen', 430, 430, None, _MISSING),
    Row('fsconfig', 431, 431, None, _MISSING),
    Row('fsmount', 432, 432, None, _MISSING),
    Row('fspick', 433, 433, None, _MISSING),
    Row('mount_setattr', 442, 442, None, _MISSING),
    Row('statmount', 457, 457, None, _MISSING),
    Row('listmount', 458, 458, None, _MISSING),
    Row('landlock_create_ruleset', 444, 444, None, _MISSING),
)
PROCESSES = (
    Row('execve', 59, 221, programs.execve, _EXEC),
    Row('execveat', 322, 281, programs.execveat, _EXEC),
    Row('clone', 56, 220, machine.refuse, _NAMESPACE, stops=if_flags(0, NEW_NAMESPACES | _CLONE_UNTRACED)),
    Row('unshare', 272, 97, machine.refuse, _NAMESPACE, stops=if_flags(0, NEW_NAMESPACES)),
    Row('getuid', 102, 174, ids.getuid),
    Row('geteuid', 107, 175, ids.geteuid),
    Row('getgid', 104, 176, ids.getgid),
    Row('getegid', 108, 177, ids.getegid),
    Row('getresuid', 118, 148, ids.get_three),
    Row('getresgid', 120, 150, ids.get_three),
    Row('setuid', 105, 146, ids.set_ids),
    Row('setreuid', 113, 145, ids.set_ids),
    Row('setresuid', 117, 147, ids.set_ids),
    Row('setgid', 106, 144, ids.set_ids),
    Row('setregid', 114, 143, ids.set_ids),
    Row('setresgid', 119, 149, ids.set_ids),
    Row('setfsuid', 122, 151, ids.set_for_files),
    Row('setfsgid', 123, 152, ids.set_for_files),
    Row('getgroups', 115, 158, ids.getgroups),
    Row('setgroups', 116, 159, ids.setgroups),
    Row('capget', 125, 90, ids.capget, _NO_RIGHTS),
    Row('capset', 126, 91, ids.capset, _NO_RIGHTS),
    Row('prctl', 157, 167, ids.prctl, stops=if_among({0: list(ids.OPTIONS)})),
    Row('getpid', 39, 172, pids.getpid, _PID),
    Row('gettid', 186, 178, pids.gettid, _TID),
    Row('getppid', 110, 173, pids.getppid),
    Row('getpgrp', 111, None, pids.getpgrp),
    Row('getpgid', 121, 155, pids.getpgid),
    Row('getsid', 124, 156, pids.getsid),
    Row('setpgid', 109, 154, pids.setpgid, stops=if_among({0: [1]}, otherwise=_IF_SECOND_IS_1)),
    Row('waitid', 247, 95, pids.for_second, stops=if_among({0: [pids.P_PGID], 1: [1]})),
    Row('kill', 62, 129, signals.kill, _SIGNALFD),
    Row('tkill', 200, 130, signals.to_process),
    Row('tgkill', 234, 131, signals.to_thread, _THREAD, stops=_UNLESS_PREEMPTING),
    Row('rt_sigqueueinfo', 129, 138, signals.to_process),
    Row('rt_tgsigqueueinfo', 297, 240, signals.to_thread),
    Row('rt_sigtimedwait', 128, 137, signals.rt_sigtimedwait, stops=if_given(1)),
    Row('pidfd_send_signal', 424, 424, signals.pidfd_send_signal),
    Row('pidfd_open', 434, 434, pids.for_process),
    Row('pidfd_getfd', 438, 438, pids.inspect_descriptor, _INSPECT),
    Row('process_madvise', 440, 440, pids.inspect_descriptor, _INSPECT),
    Row('prlimit64', 302, 261, pids.for_process, stops=if_given(0)),
    Row('sched_setaffinity', 203, 122, pids.for_process, stops=if_given(0)),
    Row('sched_setparam', 142, 118, pids.for_process, stops=if_given(0)),
    Row('sched_setscheduler', 144, 119, pids.for_process, stops=if_given(0)),
    Row('sched_setattr', 314, 274, pids.for_process, stops=if_given(0)),
    Row('sched_getaffinity', 204, 123, pids.for_process, stops=if_given(0)),
    Row('sched_getparam', 143, 121, pids.for_process, stops=if_given(0)),
    Row('sched_getscheduler', 145, 120, pids.for_process, stops=if_given(0)),
    Row('sched_getattr', 315, 275, pids.for_process, stops=if_given(0)),
    Row('sched_rr_get_interval', 148, 127, pids.for_process, stops=if_given(0)),
    Row('get_robust_list', 274, 100, pids.inspect_first, _INSPECT, stops=if_given(0)),
    Row('process_vm_readv', 310, 270, pids.inspect_first, _INSPECT),
    Row('process_vm_writev', 311, 271, pids.inspect_first, _INSPECT),
    Row('migrate_pages', 256, 238, pids.inspect_first, _INSPECT, stops=if_given(0)),
    Row('move_pages', 279, 239, pids.inspect_first, _INSPECT, stops=if_given(0)),
    Row('kcmp', 312, 272, pids.kcmp, _INSPECT),
    Row('perf_event_open', 298, 241, pids.inspect_second, _INSPECT, stops=if_given(1)),
    Row('getpriority', 140, 141, pids.priority, stops=if_given(1)),
    Row('setpriority', 141, 140, pids.priority, '`PRIO_USER` fails with EPERM.'),
    Row('ioprio_get', 252, 31, pids.priority, stops=if_given(1)),
    Row('ioprio_set', 251, 30, pids.priority, '`IOPRIO_WHO_USER` fails with EPERM.'),
    Row('clock_gettime', 228, 113, pids.for_clock, stops=_IF_CLOCK_OF_1),
    Row('clock_getres', 229, 114, pids.for_clock, stops=_IF_CLOCK_OF_1),
    Row('clock_nanosleep', 230, 115, pids.for_clock, stops=_IF_CLOCK_OF_1),
    Row('timer_create', 222, 107, pids.timer_create),
    Row('fcntl', 72, 25, pids.fcntl, stops=if_among({1: list(pids.FCNTLS)})),
    Row('shmget', 29, 194, Ipc.get, _IPC, of=Ipc),
    Row('semget', 64, 190, Ipc.get, _IPC, of=Ipc),
    Row('msgget', 68, 186, Ipc.get, _IPC, of=Ipc),
    Row('shmctl', 31, 195, Ipc.control, of=Ipc),
    Row('semctl', 66, 191, Ipc.control, of=Ipc),
    Row('msgctl', 71, 187, Ipc.control, of=Ipc),
    Row('shmat', 30, 196, Ipc.use, of=Ipc),
    Row('semop', 65, 193, Ipc.use, of=Ipc),
    Row('semtimedop', 220, 192, Ipc.use, of=Ipc),
    Row('msgsnd', 69, 189, Ipc.use, of=Ipc),
    Row('msgrcv', 70, 188, Ipc.use, of=Ipc),
    Row('mq_open', 240, 180, Ipc.queue, "Each user of the pod has the permissions of a queue's owner.", of=Ipc),
    Row('mq_unlink', 241, 181, Ipc.queue, of=Ipc),
    Row('uname', 63, 160, machine.uname),
    Row('setns', 308, 268, machine.refuse, _REFUSED),
    Row('ptrace', 101, 117, machine.refuse, _REFUSED),
    Row('sethostname', 170, 161, machine.refuse, _REFUSED),
    Row('setdomainname', 171, 162, machine.refuse, _REFUSED),
    Row('settimeofday', 164, 170, machine.refuse, _REFUSED),
    Row('clock_settime', 227, 112, machine.refuse, _REFUSED),
    Row('acct', 163, 89, machine.refuse, _REFUSED),
    Row('bpf', 321, 280, machine.refuse, _REFUSED),
    Row('reboot', 169, 142, machine.refuse, _REFUSED),
    Row('init_module', 175, 105, machine.refuse, _REFUSED),
    Row('finit_module', 313, 273, machine.refuse, _REFUSED),
    Row('delete_module', 176, 106, machine.refuse, _REFUSED),
    Row('kexec_load', 246, 104, machine.refuse, _REFUSED),
    Row('kexec_file_load', 320, 294, machine.refuse, _REFUSED),
    Row('clone3', 435, 435, None, _MISSING),
    Row('uselib', 134, None, None, _MISSING),
    Row('add_key', 248, 217, None, _MISSING),
    Row('request_key', 249, 218, None, _MISSING),
    Row('keyctl', 250, 219, None, _MISSING),
)
SOCKETS = (
    Row('socket', 41, 198, Unix.create_socket, _KINDS, of=Unix, stops=_IF_OF_MACHINE),
    Row('bind', 49, 200, Unix.bind, 'A multicast group has no other member.', of=Unix),
    Row('listen', 50, 201, Connections.listen, of=Connections),
    Row('connect', 42, 203, Unix.connect, _CONNECT, of=Unix),
    Row('accept', 43, 202, Connections.accept, of=Connections),
    Row('accept4', 288, 242, Connections.accept, of=Connections),
    Row('getsockname', 51, 204, Unix.get_name, of=Unix),
    Row('getpeername', 52, 205, Unix.get_name, of=Unix),
    Row('sendto', 44, 206, Unix.sendto, _FAST_OPEN, of=Unix, stops=if_given(4)),
    Row('sendmsg', 46, 211, Unix.sendmsg, _FAST_OPEN, of=Unix),
    Row('sendmmsg', 307, 269, Unix.sendmmsg, _FIRST_ONLY, of=Unix),
    Row('recvfrom', 45, 207, Messages.recvfrom, _SENDER, of=Messages, stops=_IF_ADDRESS_OR_MUSL),
    Row('recvmsg', 47, 212, Messages.recvmsg, _SENDER, of=Messages),
    Row('recvmmsg', 299, 243, Messages.recvmmsg, _SENDER, of=Messages),
    Row('getsockopt', 55, 209, unix.getsockopt, _PEER, stops=if_among({1: [socket.SOL_SOCKET], 2: [SO_PEERCRED]})),
    Row('setsockopt', 54, 208, Messages.setsockopt, _STRICT, of=Messages, stops=_IF_SERVED_OPTION),
    Row('ioctl', 16, 29, pids.Ioctls.ioctl, _CHATTR, of=pids.Ioctls, stops=_IF_INTERFACE_OR_PID, fails=_IF_CHATTR),
)
"""`Unix` looks at an address first, and passes those of other families on to `Connections` and `Messages`."""
ROWS = (*FILES, *PROCESSES, *SOCKETS)
