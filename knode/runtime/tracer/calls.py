"""The table of system calls. A call without a row goes straight to the kernel, unless it is newer than NEWEST.

A row has the call's name, its handler, and what it lacks. `rows` explains all fields.
The filter (`dispatch`) and the manual's page traced-calls.md are made from this table.
"""

from __future__ import annotations

import errno
import socket

from kcore.tracing.seccomp import NEW_NAMESPACES
from kcore.tracing.system import SO_PEERCRED
from knode.runtime.tracer.files import attributes, listing, naming, opening, status
from knode.runtime.tracer.processes import ids, machine, pids, programs, signals
from knode.runtime.tracer.processes.ipc import Ipc
from knode.runtime.tracer.rows import Row, if_among, if_flags, if_given, with_error
from knode.runtime.tracer.sockets import inet, ipv6_headers, unix
from knode.runtime.tracer.sockets.inet import Connections, Messages
from knode.runtime.tracer.sockets.interfaces import IOCTLS
from knode.runtime.tracer.sockets.known import RECENT_MAX
from knode.runtime.tracer.sockets.unix import Unix

NEWEST = 462
"""The last call of Linux 6.12. A later one may take a path, so without a row it fails with ENOSYS."""

_AF_NETLINK = 16
_IF_OF_MACHINE = if_among(
    {0: [_AF_NETLINK], 2: [machine.NETLINK_AUDIT, inet.NETLINK_SOCK_DIAG]}, otherwise=if_among({0: [inet.AF_PACKET]})
)
_CLONE_UNTRACED = 0x800000
_FS_IOC_SETFLAGS = 0x40086602
_FS_IOC_FSSETXATTR = 0x401C5820
_IF_CHATTR = with_error(errno.ENOTSUP, {1: (_FS_IOC_SETFLAGS, _FS_IOC_FSSETXATTR)})
"""These requests would change a file of the image through a descriptor for reading."""
_IF_ADDRESS_OR_MUSL = if_among({2: [inet.MUSL_NETLINK_BYTES], 3: [socket.MSG_DONTWAIT]}, otherwise=if_given(4))
_IF_FIRST_IS_1 = if_among({0: [1]})
_IF_SECOND_IS_1 = if_among({1: [1]})
_IF_CLOCK_OF_1 = if_among({0: pids.CLOCKS_OF_INIT})
_IF_INTERFACE_OR_PID = if_among({1: (*IOCTLS, *pids.IOCTLS)})
_IF_ABOUT_INTERFACES = if_among(
    {1: [inet.SOL_NETLINK], 2: [inet.NETLINK_GET_STRICT_CHK, inet.NETLINK_ADD_MEMBERSHIP]},
    otherwise=if_among({1: [socket.SOL_SOCKET], 2: [inet.SO_BINDTODEVICE]}),
)
_IF_SERVED_OPTION = if_among({1: [socket.IPPROTO_IPV6], 2: list(ipv6_headers.OPTIONS)}, otherwise=_IF_ABOUT_INTERFACES)

_REFUSED = 'It is refused.'
_MISSING = 'It is missing.'
_OPEN = (
    'When a file of the image is first written, its readers follow, but lose their locks and no longer share an offset.'
)
_WATCH = "In a stand-in, the first change of a machine's file shows as its creation, and its removal does not show."
_DEVICE = 'A device file is refused.'
_LISTS = 'An access control list gives rights, but takes none away.'
_EXEC = 'A 32-bit program fails with ENOEXEC.'
_NAMESPACE = 'A new namespace is refused.'
_NO_RIGHTS = 'Capabilities give no rights in the kernel.'
_PID = "All process ids but 1 are the machine's."
_TID = "A futex that is robust or inherits priority must hold the machine's id of thread 1. The C library uses that."
_SIGNALFD = "A `signalfd` shows the sender with the machine's ids."
_THREAD = 'Only a signal for process 1 is checked.'
_IPC = "The ids and the limits are the machine's."
_KINDS = 'There is no audit log. `AF_PACKET` is refused. A request of `NETLINK_SOCK_DIAG` fails with ECONNREFUSED.'
_FAST_OPEN = '`MSG_FASTOPEN` fails with EOPNOTSUPP.'
_FIRST_ONLY = "With addresses, it sends one message at a time. A Unix socket's path is not translated."
_SENDER = f'A UDP socket remembers its last {RECENT_MAX:,} peers. A Unix sender shows its name and ids on the machine.'
_PEER = "`SO_PEERCRED` shows a peer in another pod with the caller's user."
_STRICT = '`NETLINK_GET_STRICT_CHK` fails with ENOPROTOOPT. `SO_BINDTODEVICE` has no effect.'
_CHATTR = 'The requests of `chattr` fail with EOPNOTSUPP.'

FILES = (
    Row('open', opening.open_, _OPEN),
    Row('openat', opening.openat, _OPEN),
    Row('openat2', opening.openat2, _OPEN),
    Row('creat', opening.creat),
    Row('chdir', opening.chdir),
    Row('fchdir', opening.chdir),
    Row('chroot', opening.chroot),
    Row('getcwd', opening.getcwd),
    Row('truncate', opening.truncate),
    Row('umask', opening.umask),
    Row('inotify_add_watch', opening.inotify_add_watch, _WATCH),
    Row('stat', status.stat),
    Row('lstat', status.lstat),
    Row('fstat', status.fstat),
    Row('newfstatat', status.newfstatat),
    Row('statx', status.statx),
    Row('access', status.access),
    Row('faccessat', status.faccessat),
    Row('faccessat2', status.faccessat2),
    Row('readlink', status.readlink),
    Row('readlinkat', status.readlinkat),
    Row('statfs', status.statfs, "It describes the machine's file system, and not an overlay."),
    Row('getdents', listing.getdents),
    Row('getdents64', listing.getdents),
    Row('mkdir', naming.mkdir),
    Row('mkdirat', naming.mkdirat),
    Row('mknod', naming.mknod, _DEVICE),
    Row('mknodat', naming.mknodat, _DEVICE),
    Row('symlink', naming.symlink),
    Row('symlinkat', naming.symlinkat),
    Row('link', naming.link),
    Row('linkat', naming.linkat),
    Row('unlink', naming.unlink),
    Row('unlinkat', naming.unlinkat),
    Row('rmdir', naming.rmdir),
    Row('rename', naming.rename),
    Row('renameat', naming.renameat),
    Row('renameat2', naming.renameat2, '`RENAME_WHITEOUT` fails with EINVAL.'),
    Row('chmod', attributes.chmod),
    Row('fchmod', attributes.chmod),
    Row('fchmodat', attributes.fchmodat),
    Row('fchmodat2', attributes.fchmodat2),
    Row('chown', attributes.chown),
    Row('lchown', attributes.chown),
    Row('fchown', attributes.chown),
    Row('fchownat', attributes.fchownat),
    Row('utime', attributes.utimes),
    Row('utimes', attributes.utimes),
    Row('futimesat', attributes.utimensat),
    Row('utimensat', attributes.utimensat),
    Row('setxattr', attributes.setxattr, _LISTS),
    Row('lsetxattr', attributes.setxattr, _LISTS),
    Row('fsetxattr', attributes.setxattr, _LISTS),
    Row('getxattr', attributes.getxattr),
    Row('lgetxattr', attributes.getxattr),
    Row('fgetxattr', attributes.getxattr),
    Row('listxattr', attributes.listxattr),
    Row('llistxattr', attributes.listxattr),
    Row('flistxattr', attributes.listxattr),
    Row('removexattr', attributes.removexattr),
    Row('lremovexattr', attributes.removexattr),
    Row('fremovexattr', attributes.removexattr),
    Row('mount', machine.refuse, _REFUSED),
    Row('umount2', machine.refuse, _REFUSED),
    Row('pivot_root', machine.refuse, _REFUSED),
    Row('swapon', machine.refuse, _REFUSED),
    Row('swapoff', machine.refuse, _REFUSED),
    Row('quotactl', machine.refuse, _REFUSED),
    Row('fanotify_init', machine.refuse, _REFUSED),
    Row('fanotify_mark', machine.refuse, _REFUSED),
    Row('open_by_handle_at', machine.refuse, _REFUSED),
    Row('name_to_handle_at', None, _MISSING),
    Row('io_uring_setup', None, _MISSING),
    Row('io_uring_enter', None, _MISSING),
    Row('io_uring_register', None, _MISSING),
    Row('open_tree', None, _MISSING),
    Row('move_mount', None, _MISSING),
    Row('fsopen', None, _MISSING),
    Row('fsconfig', None, _MISSING),
    Row('fsmount', None, _MISSING),
    Row('fspick', None, _MISSING),
    Row('mount_setattr', None, _MISSING),
    Row('statmount', None, _MISSING),
    Row('listmount', None, _MISSING),
    Row('landlock_create_ruleset', None, _MISSING),
)
PROCESSES = (
    Row('execve', programs.execve, _EXEC),
    Row('execveat', programs.execveat, _EXEC),
    Row('clone', machine.refuse, _NAMESPACE, stops=if_flags(0, NEW_NAMESPACES | _CLONE_UNTRACED)),
    Row('unshare', machine.refuse, _NAMESPACE, stops=if_flags(0, NEW_NAMESPACES)),
    Row('getuid', ids.getuid),
    Row('geteuid', ids.geteuid),
    Row('getgid', ids.getgid),
    Row('getegid', ids.getegid),
    Row('getresuid', ids.get_three),
    Row('getresgid', ids.get_three),
    Row('setuid', ids.set_ids),
    Row('setreuid', ids.set_ids),
    Row('setresuid', ids.set_ids),
    Row('setgid', ids.set_ids),
    Row('setregid', ids.set_ids),
    Row('setresgid', ids.set_ids),
    Row('setfsuid', ids.set_for_files),
    Row('setfsgid', ids.set_for_files),
    Row('getgroups', ids.getgroups),
    Row('setgroups', ids.setgroups),
    Row('capget', ids.capget, _NO_RIGHTS),
    Row('capset', ids.capset, _NO_RIGHTS),
    Row('prctl', ids.prctl, stops=if_among({0: list(ids.OPTIONS)})),
    Row('getpid', pids.getpid, _PID),
    Row('gettid', pids.gettid, _TID),
    Row('getppid', pids.getppid),
    Row('getpgrp', pids.getpgrp),
    Row('getpgid', pids.getpgid),
    Row('getsid', pids.getsid),
    Row('setpgid', pids.setpgid, stops=if_among({0: [1]}, otherwise=_IF_SECOND_IS_1)),
    Row('waitid', pids.for_second, stops=if_among({0: [pids.P_PGID], 1: [1]})),
    Row('kill', signals.kill, _SIGNALFD),
    Row('tkill', signals.to_process),
    Row('tgkill', signals.to_thread, _THREAD, stops=_IF_FIRST_IS_1),
    Row('rt_sigqueueinfo', signals.to_process),
    Row('rt_tgsigqueueinfo', signals.to_thread),
    Row('rt_sigtimedwait', signals.rt_sigtimedwait, stops=if_given(1)),
    Row('pidfd_send_signal', signals.pidfd_send_signal),
    Row('pidfd_open', pids.for_process),
    Row('prlimit64', pids.for_process, stops=if_given(0)),
    Row('sched_setaffinity', pids.for_process, stops=if_given(0)),
    Row('sched_setparam', pids.for_process, stops=if_given(0)),
    Row('sched_setscheduler', pids.for_process, stops=if_given(0)),
    Row('sched_setattr', pids.for_process, stops=if_given(0)),
    Row('sched_getaffinity', pids.for_process, stops=_IF_FIRST_IS_1),
    Row('sched_getparam', pids.for_process, stops=_IF_FIRST_IS_1),
    Row('sched_getscheduler', pids.for_process, stops=_IF_FIRST_IS_1),
    Row('sched_getattr', pids.for_process, stops=_IF_FIRST_IS_1),
    Row('sched_rr_get_interval', pids.for_process, stops=_IF_FIRST_IS_1),
    Row('get_robust_list', pids.for_process, stops=_IF_FIRST_IS_1),
    Row('process_vm_readv', pids.for_process, stops=_IF_FIRST_IS_1),
    Row('process_vm_writev', pids.for_process),
    Row('migrate_pages', pids.for_process, stops=if_given(0)),
    Row('move_pages', pids.for_process, stops=if_given(0)),
    Row('kcmp', pids.kcmp),
    Row('perf_event_open', pids.for_second, stops=_IF_SECOND_IS_1),
    Row('getpriority', pids.priority, stops=_IF_SECOND_IS_1),
    Row('setpriority', pids.priority, '`PRIO_USER` fails with EPERM.'),
    Row('ioprio_get', pids.priority, stops=_IF_SECOND_IS_1),
    Row('ioprio_set', pids.priority, '`IOPRIO_WHO_USER` fails with EPERM.'),
    Row('clock_gettime', pids.for_clock, stops=_IF_CLOCK_OF_1),
    Row('clock_getres', pids.for_clock, stops=_IF_CLOCK_OF_1),
    Row('clock_nanosleep', pids.for_clock, stops=_IF_CLOCK_OF_1),
    Row('timer_create', pids.timer_create),
    Row('fcntl', pids.fcntl, stops=if_among({1: list(pids.FCNTLS)})),
    Row('shmget', Ipc.get, _IPC, of=Ipc),
    Row('semget', Ipc.get, _IPC, of=Ipc),
    Row('msgget', Ipc.get, _IPC, of=Ipc),
    Row('shmctl', Ipc.control, of=Ipc),
    Row('semctl', Ipc.control, of=Ipc),
    Row('msgctl', Ipc.control, of=Ipc),
    Row('shmat', Ipc.use, of=Ipc),
    Row('semop', Ipc.use, of=Ipc),
    Row('semtimedop', Ipc.use, of=Ipc),
    Row('msgsnd', Ipc.use, of=Ipc),
    Row('msgrcv', Ipc.use, of=Ipc),
    Row('mq_open', Ipc.queue, "Each user of the pod has the rights of a queue's owner.", of=Ipc),
    Row('mq_unlink', Ipc.queue, of=Ipc),
    Row('uname', machine.uname),
    Row('setns', machine.refuse, _REFUSED),
    Row('ptrace', machine.refuse, _REFUSED),
    Row('sethostname', machine.refuse, _REFUSED),
    Row('setdomainname', machine.refuse, _REFUSED),
    Row('settimeofday', machine.refuse, _REFUSED),
    Row('clock_settime', machine.refuse, _REFUSED),
    Row('acct', machine.refuse, _REFUSED),
    Row('bpf', machine.refuse, _REFUSED),
    Row('reboot', machine.refuse, _REFUSED),
    Row('init_module', machine.refuse, _REFUSED),
    Row('finit_module', machine.refuse, _REFUSED),
    Row('delete_module', machine.refuse, _REFUSED),
    Row('kexec_load', machine.refuse, _REFUSED),
    Row('kexec_file_load', machine.refuse, _REFUSED),
    Row('clone3', None, _MISSING),
    Row('uselib', None, _MISSING),
    Row('add_key', None, _MISSING),
    Row('request_key', None, _MISSING),
    Row('keyctl', None, _MISSING),
)
SOCKETS = (
    Row('socket', Unix.create_socket, _KINDS, of=Unix, stops=_IF_OF_MACHINE),
    Row('bind', Unix.bind, 'A multicast group has no other member.', of=Unix),
    Row('listen', Connections.listen, of=Connections),
    Row('connect', Unix.connect, 'IPv6 reaches only localhost.', of=Unix),
    Row('accept', Connections.accept, of=Connections),
    Row('accept4', Connections.accept, of=Connections),
    Row('getsockname', Unix.get_name, of=Unix),
    Row('getpeername', Unix.get_name, of=Unix),
    Row('sendto', Unix.sendto, _FAST_OPEN, of=Unix, stops=if_given(4)),
    Row('sendmsg', Unix.sendmsg, _FAST_OPEN, of=Unix),
    Row('sendmmsg', Messages.sendmmsg, _FIRST_ONLY, of=Messages),
    Row('recvfrom', Messages.recvfrom, _SENDER, of=Messages, stops=_IF_ADDRESS_OR_MUSL),
    Row('recvmsg', Messages.recvmsg, _SENDER, of=Messages),
    Row('recvmmsg', Messages.recvmmsg, _SENDER, of=Messages),
    Row('getsockopt', unix.getsockopt, _PEER, stops=if_among({1: [socket.SOL_SOCKET], 2: [SO_PEERCRED]})),
    Row('setsockopt', Messages.setsockopt, _STRICT, of=Messages, stops=_IF_SERVED_OPTION),
    Row('ioctl', pids.Ioctls.ioctl, _CHATTR, of=pids.Ioctls, stops=_IF_INTERFACE_OR_PID, fails=_IF_CHATTR),
)
"""`Unix` looks at an address first, and passes those of other families on to `Connections` and `Messages`."""
ROWS = (*FILES, *PROCESSES, *SOCKETS)
