"""Applies a container's securityContext. Each setting is honoured, reported or refused, never silently dropped.

A container of a privileged agent keeps the capabilities that container engines give by default, plus `add`, minus
`drop`; the others leave its bounding set. AppArmor's default profile is not applied. That is announced by an event, and
so is what container engines ignore: SELinux options without SELinux, unknown capabilities.
A named profile is refused, since the pod relies on it.
Source: capabilities(7), containerd oci.WithDefaultSpec.
"""

import os
from collections.abc import Sequence
from typing import Any

from kcore.meta.objects import Obj
from knode.node.errors import ContainerConfigError, RunError
from knode.runtime.driver import Capabilities

NAMES = (
    'CHOWN', 'DAC_OVERRIDE', 'DAC_READ_SEARCH', 'FOWNER', 'FSETID', 'KILL', 'SETGID', 'SETUID', 'SETPCAP',
    'LINUX_IMMUTABLE', 'NET_BIND_SERVICE', 'NET_BROADCAST', 'NET_ADMIN', 'NET_RAW', 'IPC_LOCK', 'IPC_OWNER',
    'SYS_MODULE', 'SYS_RAWIO', 'SYS_CHROOT', 'SYS_PTRACE', 'SYS_PACCT', 'SYS_ADMIN', 'SYS_BOOT', 'SYS_NICE',
    'SYS_RESOURCE', 'SYS_TIME', 'SYS_TTY_CONFIG', 'MKNOD', 'LEASE', 'AUDIT_WRITE', 'AUDIT_CONTROL', 'SETFCAP',
    'MAC_OVERRIDE', 'MAC_ADMIN', 'SYSLOG', 'WAKE_ALARM', 'BLOCK_SUSPEND', 'AUDIT_READ', 'PERFMON', 'BPF',
    'CHECKPOINT_RESTORE',
)  # fmt: skip
"""The names of the Linux capabilities. The index is the capability's number."""
DEFAULT = frozenset({
    'CHOWN', 'DAC_OVERRIDE', 'FSETID', 'FOWNER', 'MKNOD', 'NET_RAW', 'SETGID', 'SETUID', 'SETFCAP', 'SETPCAP',
    'NET_BIND_SERVICE', 'SYS_CHROOT', 'KILL', 'AUDIT_WRITE',
})  # fmt: skip
_DISPENSABLE = DEFAULT | {'SYS_PTRACE'}
"""Capabilities that may be missing: the default ones, and SYS_PTRACE, without which `kubectl debug` still runs."""
_KNOWN = frozenset({*NAMES, 'ALL'})


def merged(pod: Obj, c: Obj) -> dict[str, Any]:
    """The effective securityContext: the container's fields override the pod's."""
    return {**(pod['spec'].get('securityContext') or {}), **(c.get('securityContext') or {})}


def _listed(security: Obj, side: str) -> set[str]:
    """The capabilities to `add` or `drop`. containerd puts `CAP_` before each, so one that has it is unknown."""
    return {name.upper() for name in (security.get('capabilities') or {}).get(side) or ()}


def needs_kernel(security: Obj) -> bool:
    """Whether the container asks for the right to change mounts, networks or the kernel itself."""
    administers = _listed(security, 'add') & {'ALL', 'BPF', 'NET_ADMIN', 'SYS_ADMIN', 'SYS_MODULE'}
    return bool(security.get('privileged') or administers)


def bounding(security: Obj, can: Capabilities) -> tuple[int, ...] | None:
    """Numbers of the capabilities that the container keeps; None: all that the agent has. Raises RunError."""
    add, drop = (_listed(security, side) & _KNOWN for side in ('add', 'drop'))
    if not (can.change_user or can.is_traced):
        if security.get('privileged'):
            raise RunError('privileged: this node agent has no privilege to give')
        lacking = ', '.join(sorted(add - _DISPENSABLE))
        if lacking:
            raise RunError(f'capabilities {lacking} cannot be added: this node agent is not privileged')
        return None  # an unprivileged process has none that could be dropped
    if security.get('privileged'):
        return None
    kept = set(NAMES) if 'ALL' in add else set(DEFAULT)
    if 'ALL' in drop:
        kept.clear()
    kept = (kept | (add - {'ALL'})) - (drop - {'ALL'})
    return tuple(sorted(NAMES.index(n) for n in kept))


def user(pod: Obj, c: Obj, security: Obj, can: Capabilities) -> tuple[int | None, int | None, tuple[int, ...]]:
    """The uid, gid and supplementary groups to run as; None: the agent's. Raises if the agent may not use them."""
    uid = security.get('runAsUser')
    gid = security.get('runAsGroup')
    extra = groups(security)
    effective = os.geteuid() if uid is None else uid
    _verify_non_root(pod, c, security, str(os.geteuid()))
    if not can.change_user:
        if can.ids is not None:  # a user namespace shows the agent's user under any number
            return uid, gid, ()
        for name, wanted, own in (('runAsUser', uid, os.geteuid()), ('runAsGroup', gid, os.getegid())):
            if wanted not in {None, own}:
                raise RunError(f'{name} {wanted}: this node agent runs as {own} and is not privileged to change that')
        return None, None, ()
    if uid is None and gid is None and not extra:
        return None, None, ()
    return effective, gid if gid is not None else 0, tuple(extra)


def image_user(pod: Obj, c: Obj, security: Obj, of_image: str) -> str:
    """`USER[:GROUP]` of a container whose image names `of_image`. Raises ContainerConfigError.

    A kubelet passes on only the image's user. So, unlike in Docker, the group is that of its account, or 0.
    """
    name = of_image.partition(':')[0]
    _verify_non_root(pod, c, security, name or '0')
    if security.get('runAsUser') is not None:
        name = security['runAsUser']
    group = security.get('runAsGroup')
    return f'{name}:{"" if group is None else group}'


def _verify_non_root(pod: Obj, c: Obj, security: Obj, of_image: str) -> None:
    """Enforce runAsNonRoot. Source: pkg/kubelet/kuberuntime/security_context_others.go."""
    uid = security.get('runAsUser')
    if not security.get('runAsNonRoot') or uid:
        return
    if uid == 0:
        what = "container's runAsUser breaks non-root policy"
    elif not of_image.isdecimal():
        what = f'container has runAsNonRoot and image has non-numeric user ({of_image}), cannot verify user is non-root'
    elif int(of_image) == 0:
        what = 'container has runAsNonRoot and image will run as root'
    else:
        return
    meta = pod['metadata']
    where = f'pod: "{meta["name"]}_{meta["namespace"]}({meta["uid"]})", container: {c["name"]}'
    raise ContainerConfigError(f'{what} ({where})')


def with_groups(security: Obj, more: Sequence[int]) -> Obj:
    """A securityContext with further `supplementalGroups`."""
    own = security.get('supplementalGroups') or ()
    return security | {'supplementalGroups': [*dict.fromkeys((*own, *more))]} if more else security


def groups(security: Obj) -> list[int]:
    return [*(security.get('supplementalGroups') or ()), *([security['fsGroup']] if 'fsGroup' in security else [])]


def identity(uid: int | None, gid: int | None, groups: Sequence[int]) -> dict[str, Any]:
    """The user of a container's first process, as its status shows it. An id that is None means the agent's own."""
    own = os.getgroups() if uid is None and gid is None else groups
    group = os.getegid() if gid is None else gid
    return {
        'uid': os.geteuid() if uid is None else uid,
        'gid': group,
        'supplementalGroups': list(dict.fromkeys((group, *own))),
    }


def check(security: Obj, can: Capabilities) -> None:
    """Raise RunError for settings that this node cannot enforce, and that would be unsafe to ignore."""
    if (security.get('seccompProfile') or {}).get('type') == 'Localhost':
        raise RunError('seccompProfile Localhost: this node applies no seccomp profiles')
    if (security.get('appArmorProfile') or {}).get('type') == 'Localhost':
        raise RunError('appArmorProfile Localhost: this node applies no AppArmor profiles')
    if security.get('procMount') == 'Unmasked' and not can.isolates_users:
        raise RunError('procMount Unmasked: it needs hostUsers false, which this node does not support')
    if security.get('readOnlyRootFilesystem') and not can.has_mounts:
        raise RunError('readOnlyRootFilesystem: this node cannot give containers a mount namespace')


def without_relaxations(security: Obj, level: str) -> Obj:
    """The securityContext of a pod with `hostUsers: false` whose ids are the node's all the same. Raises RunError.

    From 1.35 on, the Pod Security levels allow such a pod more, because they assume that its root is not the node's.
    """
    if security.get('procMount') == 'Unmasked':
        raise RunError("procMount Unmasked: the namespace's Pod Security level allows it only on a node that is root")
    return security if level == 'baseline' else {**security, 'runAsNonRoot': True}


def unknown_capabilities(security: Obj) -> str:
    """The event text for capabilities that containerd ignores too; empty if there are none."""
    unknown = sorted((_listed(security, 'add') | _listed(security, 'drop')) - _KNOWN)
    if not unknown:
        return ''
    hint = '; leave out the prefix CAP_' if any(name.startswith('CAP_') for name in unknown) else ''
    return f'unknown capabilities are ignored: {", ".join(unknown)}{hint}'


def announcements(security: Obj, can: Capabilities) -> list[str]:
    """Event texts for settings that are not enforced, but only ask for a default or only take access away."""
    found = []
    if (security.get('appArmorProfile') or {}).get('type') == 'RuntimeDefault':
        found.append('appArmorProfile RuntimeDefault is not enforced for this container')
    if security.get('seLinuxOptions'):
        found.append('seLinuxOptions are ignored: this node sets no SELinux labels')
    strange = set(groups(security)) - {os.getegid(), *os.getgroups()}
    if strange and not can.change_user:
        names = ', '.join(map(str, sorted(strange)))
        found.append(f'groups {names} are not given to containers: this node agent is not privileged to change groups')
    return found
