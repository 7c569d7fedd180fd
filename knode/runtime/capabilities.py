"""What this machine gives containers, as a table for people: each row says what an administrator could change.

The agent publishes it in an annotation of its Node; `kctl cluster up` and `kctl cluster status` print it.
"""

import os
import pwd
import shutil
from collections.abc import Collection, Iterator
from dataclasses import astuple, dataclass

import orjson

from kcore.contracts.capabilities import NO_IMAGES, TRACED_ROW_START
from kcore.env import Disk
from knode.node.linux.userns import UserIdMode, best_user_id_mode, subordinate_ranges
from knode.runtime import delegation, remedies
from knode.runtime.driver import Capabilities
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause

FIRST_PORT = 'net.ipv4.ip_unprivileged_port_start'
OTHER_DISK = '(as yourself) choose a --data-dir, or a TMPDIR for `kctl cluster run`, on ext4, XFS or Btrfs'
TO_RANGE = '(as yourself) kctl cluster restart --user-ids range'
TO_AUTO = '(as yourself) kctl cluster restart --sandbox auto'
REAL_IMAGES = 'pulled from registries; each container has its own files'
SUBORDINATE = '100000-165535'


@dataclass(frozen=True, slots=True)
class Row:
    """One feature of containers, and how far this machine provides it."""

    what: str
    have: str
    remedy: str = ''
    """A command with which the administrator can give containers more features."""


def capability_rows(
    can: Capabilities,
    images: ImageRefusal | None,
    disk: Disk,
    *,
    private: bool = False,
    why_traced: ImageRefusal | None = None,
) -> tuple[Row, ...]:
    """The rows that describe this machine.

    images:      why the node runs no images of registries; None if it does.
    why_traced:  why a traced node has no namespaces; None if tracing was requested.
    """
    if can.simulated:
        return (Row('pods', 'simulated'),)
    rows = _traced_rows(can, images, disk, why_traced) if can.is_traced else _rows(can, images, disk, private=private)
    return (*rows, *(() if private else _ports(can, disk)))


def node_warnings(can: Capabilities) -> Iterator[tuple[str, str]]:
    """The reason and the text of each Event by which a Node says what all its containers lack."""
    if can.is_traced:
        text = (
            'This node traces its containers, which is no isolation: one that escapes has the rights of its agent, '
            'and their users, capabilities and privileges are imitated. See `kctl cluster status`'
        )
        yield 'NotIsolated', text
    if 'permissions' in can.refusals:
        text = (
            'This node has one user id for each container, and may not trace: file permissions are not checked, and '
            'chown and extra groups have no effect. `kctl cluster status` shows how to get more ids'
        )
        yield 'SingleUser', text


def encode_rows(rows: tuple[Row, ...]) -> str:
    return orjson.dumps([astuple(row) for row in rows]).decode()


def _for_namespaces(refusal: ImageRefusal | None, disk: Disk) -> str:
    """The remedy for this reason why namespaces run no images."""
    cause = refusal.cause if refusal else None
    if cause is RefusalCause.NO_OVERLAY:
        return OTHER_DISK
    by_engine = cause is RefusalCause.NO_POD and remedies.engine_around(disk)
    return remedies.namespaces(disk) if by_engine or cause is RefusalCause.NO_USER_NAMESPACE else ''


def _without_pulls(can: Capabilities, why: ImageRefusal | None) -> str:
    """The images of a node that pulls none."""
    by_choice = why is not None and why.cause is RefusalCause.NO_REGISTRY
    runs_loaded = by_choice and can.ids is not None and 'images' not in can.refusals
    return 'stand-ins and loaded images' if runs_loaded else NO_IMAGES


def _traced_rows(can: Capabilities, images: ImageRefusal | None, disk: Disk, why: ImageRefusal | None) -> Iterator[Row]:
    remedy = _for_namespaces(why, disk) if why else TO_AUTO
    yield Row('sandbox', f'{TRACED_ROW_START} ({why or "on request"})', remedy)
    yield Row('images', f'{_without_pulls(can, images)} ({images})' if images else REAL_IMAGES)
    yield _users(UserIdMode.TRACED, can.kept_ids)
    yield Row('network', "the machine's" if 'network' in can.refusals else 'each pod has its own address and ports')
    yield Row('limits', limits(can.controllers), '' if images else delegation.remedy(can.controllers))


def _rows(can: Capabilities, images: ImageRefusal | None, disk: Disk, *, private: bool) -> Iterator[Row]:
    unlock = remedies.namespaces(disk) if can.ids is None else ''
    engine = remedies.engine_around(disk)
    masked = 'pids' in can.refusals and engine  # /proc/sys is then read-only, too
    unmask = f'(on the host) {engine} run {remedies.RUN_OPTIONS[engine]} …' if masked else ''

    def own(what: str, have: str, without: str, why: str, remedy: str) -> Row:
        return Row(what, f'{without} ({why})', remedy) if why else Row(what, have)

    yield own('images', REAL_IMAGES, _without_pulls(can, images), str(images or ''), _for_namespaces(images, disk))
    yield (
        _users(can.ids, can.kept_ids, can.refusals.get('permissions', ''))
        if can.ids is not None
        else Row('users', "only the user id of the node's agent", unlock)
    )
    yield own('processes', 'each pod sees its own', "the machine's", can.refusals.get('pids', ''), unlock or unmask)
    network = 'each pod and each node has its own, with a private address' if private else 'each pod has its own'
    yield own('network', network, "the machine's", can.refusals.get('network', ''), unlock or unmask)
    yield Row('limits', limits(can.controllers), '' if images else delegation.remedy(can.controllers))


def _ports(can: Capabilities, disk: Disk) -> Iterator[Row]:
    first = int(remedies.setting(disk, FIRST_PORT) or 0)
    if os.geteuid() != 0 and first > 0:
        have = f"pods' ports below {first} are reached by pods, not by this machine"
        engine = remedies.engine_around(disk)
        option = f'(on the host) {engine} run --sysctl {FIRST_PORT}=0 …'
        remedy = option if engine else remedies.sysctl({FIRST_PORT: '0'})
        yield Row('ports', f'pods cannot listen below {first}' if 'network' in can.refusals else have, remedy)


def limits(controllers: Collection[str]) -> str:
    """What becomes of the limits of memory, cpu and pids on a node whose control groups have these controllers."""
    fates: dict[str, list[str]] = {}
    for name, otherwise in (('memory', 'watched by the agent'), ('cpu', 'not enforced'), ('pids', 'not enforced')):
        fates.setdefault('enforced by control groups' if name in controllers else otherwise, []).append(name)
    return '; '.join(f'{", ".join(names)}: {fate}' for fate, names in fates.items())


def _users(ids: UserIdMode, kept: UserIdMode | None, why_unchecked: str = '') -> Row:
    if ids is UserIdMode.ROOT:
        return Row('users', "all user ids, which are the machine's own")
    if ids is UserIdMode.RANGE:
        return Row('users', '65536 user ids in each container')
    others = f'no file permissions: {why_unchecked}' if why_unchecked else 'others and file permissions are emulated'
    single = f'a single user id in each container ({others})'
    if ids is kept is UserIdMode.SINGLE and best_user_id_mode() is UserIdMode.RANGE:
        return Row('users', f'{single}, as when the data were written', TO_RANGE)
    lost = ', but the volumes need a range' if kept is UserIdMode.RANGE else ''
    if ids is UserIdMode.TRACED:
        return Row('users', f'all user ids, emulated with their file permissions{lost}')
    missing = [kind for kind in ('uid', 'gid') if not subordinate_ranges(f'/etc/sub{kind}')]
    if shutil.which('newuidmap') is None:
        remedy = 'apt install uidmap'
    elif missing:
        user = _name_of_user()
        remedy = f'usermod --add-subuids {SUBORDINATE} --add-subgids {SUBORDINATE} {user}' if user else ''
    else:
        remedy = ''
    return Row('users', f'{single}{lost}', remedy)


def _name_of_user() -> str:
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return ''
