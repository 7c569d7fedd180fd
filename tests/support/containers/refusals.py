"""Command prefixes that imitate machines on which namespaces cannot run images."""

import sys
from pathlib import Path

WITHOUT_NAMESPACES = (
    'unshare', '--map-user=4242', '--map-group=4242', '--keep-caps', 'sh', '-c',
    'echo 0 > /proc/sys/user/max_user_namespaces && exec setpriv --inh-caps=-all --ambient-caps=-all "$@"', '-',
)  # fmt: skip
"""A command prefix that forbids further namespaces. The limit belongs to a new user namespace, not to the machine."""
_DENY = (sys.executable, '-IS', str(Path(__file__).with_name('deny.py')))
AS_UBUNTU = (*_DENY, 'EACCES', 'mount,fsopen,open_tree')
"""Ubuntu's AppArmor allows a user namespace, and denies every mount in it."""
AS_GVISOR = (*_DENY, 'ENOSYS', 'mount_setattr,openat2')
AS_PODMAN = (*_DENY, 'EPERM', 'sethostname')
"""Podman's default seccomp profile allows namespaces and mounts, but no host name."""
AS_OLD_DOCKER = (*_DENY, 'EPERM', 'process_vm_readv,process_vm_writev,pidfd_getfd')
"""The default seccomp profile of Docker 20.10 allows ptrace, but no other call that reaches into a process."""
WITH_MASKED_PROC = ('unshare', '--mount', 'sh', '-c', 'mount --bind /dev/null /proc/uptime && exec "$@"', '-')
"""An engine covers files of /proc, and a user namespace then gets no new /proc. The prefix needs root."""
WITHOUT_PTRACE = (*_DENY, 'EPERM', 'ptrace')
WITHOUT_FILE_FEATURES = (
    *_DENY,
    'ENOTSUP',
    'unshare,mount,chroot,mknodat,openat2,setxattr,lsetxattr,listxattr,llistxattr',
)


def denying(error: str, calls: str) -> tuple[str, ...]:
    """A command prefix under which these system calls, with commas between them, fail with an error."""
    return (*_DENY, error, calls)
