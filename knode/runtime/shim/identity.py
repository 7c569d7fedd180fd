"""The identity of a container's process: user, groups, capabilities.

An unprivileged node may have only one user id. A nested user namespace can map that id to any number, and the id's
files then appear under that number too.
Source: user_namespaces(7), capabilities(7).
"""

from __future__ import annotations

import os
import stat
from collections.abc import Mapping
from typing import Any

from knode.node.linux import host
from knode.runtime.shim import accounts, kernel, seccomp, single_user


def of_image(spec: Mapping[str, Any]) -> dict[str, Any]:
    """The fields of a spec that depend on the image's accounts. The image is the caller's root. Raises LookupError."""
    root = spec['root']
    account = accounts.resolve(root['user'])
    groups = (account.gid, *(account.groups if root['merge_groups'] else ()), *spec['groups'])
    env = {'HOME': account.home or '/', **(single_user.environment() if spec.get('one_id') else {})}
    return {'uid': account.uid, 'gid': account.gid, 'groups': list(dict.fromkeys(groups)), 'default_env': env}


def take(spec: Mapping[str, Any], beside: int) -> int:
    """Become the user that `spec` names. Returns what `single_user.emulate` does, or -1. Raises OSError.

    beside:  descriptor of the container's process that the caller joins; -1: the caller is the first.
    """
    uid, gid = spec.get('uid'), spec.get('gid')
    if spec.get('one_id') and (uid or gid):
        _rename(uid or 0, gid or 0, beside)
    if spec.get('capabilities') is not None:
        host.bound_capabilities(spec['capabilities'])
    if spec.get('seccomp'):  # before the change of user: it takes CAP_SYS_ADMIN
        kernel.filter_calls(seccomp.default_profile(spec['capabilities']))
    if spec.get('one_id'):
        return single_user.emulate(uid or 0, first=beside < 0) if spec.get('root') else -1
    if uid is not None or gid is not None:
        _switch(uid, gid, spec.get('groups') or [])
    return -1


def _switch(uid: int | None, gid: int | None, groups: list[int]) -> None:
    if os.geteuid() == 0:
        os.setgroups(groups)
        for fd in range(3):  # programs reopen them as /dev/stdout
            if uid and (stat.S_ISFIFO(os.fstat(fd).st_mode) or os.isatty(fd)):
                os.fchown(fd, uid, -1)
    if gid is not None:
        os.setresgid(gid, gid, gid)
    if uid is not None:
        os.setresuid(uid, uid, uid)


def _rename(uid: int, gid: int, beside: int) -> None:
    if beside >= 0:
        kernel.join(beside, kernel.CLONE_NEWUSER)
        return
    own, group = os.geteuid(), os.getegid()
    kernel.unshare(kernel.CLONE_NEWUSER)
    for name, text in (('setgroups', 'deny'), ('uid_map', f'{uid} {own} 1'), ('gid_map', f'{gid} {group} 1')):
        host.write_file(f'/proc/self/{name}', text)
