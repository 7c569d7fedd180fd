"""The identity of a container's process: user, groups, capabilities.

Source: user_namespaces(7), capabilities(7), finalizeNamespace in runc's libcontainer/init_linux.go.
"""

import errno
import os
import stat
from collections.abc import Callable, Mapping
from typing import Any

from kcore.tracing import seccomp
from knode.node.linux import host, kernel
from knode.runtime.shim import accounts, seccomp_profile, single_user
from knode.runtime.shim.users import Key, Users, enter_new

FILE_ACCESS = (1, 2)
"""DAC_OVERRIDE and DAC_READ_SEARCH, the capabilities that decide whether a program can be found and executed."""


def of_image(spec: Mapping[str, Any]) -> dict[str, Any]:
    """The fields of a spec that depend on the image's accounts. The image is the caller's root. Raises LookupError."""
    root = spec['root']
    account = accounts.resolve(root['user'])
    groups = (account.gid, *(account.groups if root['merge_groups'] else ()), *spec['groups'])
    env = {'HOME': account.home or '/', **(single_user.environment() if spec.get('one_id') else {})}
    return {'uid': account.uid, 'gid': account.gid, 'groups': list(dict.fromkeys(groups)), 'default_env': env}


def key(spec: Mapping[str, Any]) -> Key:
    return Key(spec.get('uid') or 0, spec.get('gid') or 0, image=bool(spec.get('root')))


def take(spec: Mapping[str, Any], users: Users) -> dict[str, int]:
    """Become the user that `spec` names. Raises OSError, and LookupError for an id that the node does not have.

    Returns descriptors for the shim: `namespace`, a user namespace that it has made.
    """
    uid = spec.get('uid')
    gid = spec.get('gid')
    made = {}
    if spec.get('one_id') and (uid or gid):
        known = users.namespaces.get(key(spec))
        if known is None:
            made['namespace'] = enter_new(key(spec))
        else:
            host.prctl(host.PR_SET_DUMPABLE, 0)  # until the exec, no process of that namespace may trace this one
            kernel.join(known, kernel.CLONE_NEWUSER)
    if spec.get('capabilities') is not None:
        host.bound_capabilities(spec['capabilities'])
    if spec.get('seccomp'):  # before the change of user: it takes CAP_SYS_ADMIN
        kept = spec.get('capabilities') or ()  # a host program of an ordinary user has none
        seccomp.install(seccomp_profile.default_profile(kept))
    if not spec.get('one_id') and (uid is not None or gid is not None):
        groups = spec.get('groups') or []
        try:
            _switch(uid, gid, groups)
        except OSError as e:
            if e.errno == errno.EINVAL:
                _check_range('user', 'uid', [uid or 0])
                _check_range('group', 'gid', [gid or 0, *groups])
            raise
    return made


def take_file_access(spec: Mapping[str, Any]) -> None:
    """Let the container's capabilities decide whether its command may be executed, whoever its user is.

    runc holds exactly these until the exec, which then takes them from a user other than root. So a user can start a
    program that only root may execute, and root without capabilities cannot start another user's. Raises OSError.
    """
    kept = spec.get('capabilities')
    kernel.set_effective({number: kept is None or number in kept for number in FILE_ACCESS})


def _switch(uid: int | None, gid: int | None, groups: list[int]) -> None:
    if os.geteuid() == 0:
        _call(os.setgroups, groups)
        for fd in range(3):  # programs reopen them as /dev/stdout
            if uid and (stat.S_ISFIFO(os.fstat(fd).st_mode) or os.isatty(fd)):
                os.fchown(fd, uid, -1)
    if gid is not None:
        _call(os.setresgid, gid, gid, gid)
    if uid is not None:
        # With no_new_privs, a file gives only capabilities that were permitted before the exec. That clears the rest.
        host.prctl(host.PR_SET_KEEPCAPS, 1)
        _call(os.setresuid, uid, uid, uid)


def _call(function: Callable[..., None], *arguments: object) -> None:
    """Make a system call of the module `os`. Raises an OSError that names it."""
    try:
        function(*arguments)
    except OSError as e:
        raise OSError(e.errno, f'{function.__name__}: {e.strerror}') from e


def _check_range(what: str, kind: str, wanted: list[int]) -> None:
    """Raise LookupError for an id past those of the caller's user namespace, which begin at 0 and have no gap."""
    count = sum(map(int, host.read_file(f'/proc/self/{kind}_map').split()[2::3]))
    beyond = [number for number in wanted if number >= count]
    if beyond:
        raise LookupError(
            f'{what} {beyond[0]} is outside the range of ids that the container has, 0 to {count - 1}. '
            f"Without root, the range is that of the agent's user in /etc/sub{kind}"
        )
