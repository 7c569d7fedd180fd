"""Keeps the settings of the machine's folders and of the agent's shell from reaching containers.

Standard library only, because the zygote and the trial of a sandbox use it.
Source: acl(5), inode(7) on the set-group-id bit, systemd.exec(5) and containerd's unit file on resource limits.
"""

import errno
import os
import resource
import stat
import sys

DEFAULT_ACL = 'system.posix_acl_default'
STACK_BYTES = 8 << 20
"""The soft limit of the stack in a service of systemd. glibc also takes it for the size of each thread's stack."""
LIFTED = ('RLIMIT_AS', 'RLIMIT_CPU', 'RLIMIT_DATA', 'RLIMIT_FSIZE', 'RLIMIT_MEMLOCK', 'RLIMIT_NPROC')
"""The resource limits that containerd passes on with the soft limit at the hard one."""
_CANNOT_CHANGE = frozenset((errno.EPERM, errno.EACCES, errno.ENOTSUP, errno.EDQUOT))
"""The errors of another user's directory, of a file system with fixed owners, and of a group without a quota."""


def passes_on(directory: str | os.PathLike[str]) -> bool:
    """Whether a directory gives new files its group or a default ACL. Raises OSError."""
    return sys.platform == 'linux' and (bool(os.stat(directory).st_mode & stat.S_ISGID) or _has_default_acl(directory))


def pass_nothing_on(directory: str | os.PathLike[str]) -> None:
    """Take from one of our directories the group and the default ACL that it has inherited. Raises OSError.

    A user namespace has no mapping for such a group, so overlayfs fails. A default ACL takes the place of the umask,
    also in a container. A directory that cannot be changed stays as it is, since most pods work all the same.
    """
    if not passes_on(directory):
        return
    try:
        if _has_default_acl(directory):
            os.removexattr(directory, DEFAULT_ACL)
        mode = os.stat(directory).st_mode
        if mode & stat.S_ISGID:
            os.chown(directory, -1, os.getegid())
            os.chmod(directory, stat.S_IMODE(mode) & ~stat.S_ISGID)
    except OSError as e:
        if e.errno not in _CANNOT_CHANGE:
            raise


def _has_default_acl(directory: str | os.PathLike[str]) -> bool:
    try:
        return bool(os.getxattr(directory, DEFAULT_ACL))
    except OSError as e:
        if e.errno not in {errno.ENODATA, errno.ENOTSUP}:
            raise
        return False


def reset_limits() -> None:
    """Give this process the soft resource limits that containerd has, as far as the hard limits allow."""
    for name in LIFTED:
        kind = getattr(resource, name)
        hard = resource.getrlimit(kind)[1]
        resource.setrlimit(kind, (hard, hard))
    hard = resource.getrlimit(resource.RLIMIT_STACK)[1]
    soft = STACK_BYTES if hard == resource.RLIM_INFINITY else min(STACK_BYTES, hard)
    resource.setrlimit(resource.RLIMIT_STACK, (soft, hard))
