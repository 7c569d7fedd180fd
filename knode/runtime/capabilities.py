"""What this machine gives containers, as a table for people: each row says what an administrator could change.

The agent publishes it in an annotation of its Node; `kctl cluster up` and `kctl cluster status` print it.
"""

from __future__ import annotations

import os
import pwd
import shutil
from collections.abc import Callable, Iterator, Mapping
from dataclasses import astuple, dataclass
from pathlib import Path

import orjson

from kcore.env import Disk
from knode.node.linux.userns import Ids, subordinate
from knode.runtime.driver import Capabilities

SWITCHES: Mapping[str, tuple[str, str]] = {
    'user.max_user_namespaces': ('0', '15000'),
    'kernel.unprivileged_userns_clone': ('0', '1'),
    'kernel.apparmor_restrict_unprivileged_userns': ('1', '0'),
}
"""The sysctls that deny namespaces to ordinary users, each with the value that denies and one that allows."""
FIRST_PORT = 'net.ipv4.ip_unprivileged_port_start'
PRIVILEGED_PORTS = 1024
DELEGATE = '(as yourself) systemd-run --user --scope kctl cluster up'
SUBORDINATE = '100000-165535'


@dataclass(frozen=True, slots=True)
class Row:
    what: str
    have: str
    remedy: str = ''
    """A command with which the administrator can give containers more features."""


def table(can: Capabilities, images: str, disk: Disk) -> tuple[Row, ...]:
    """The rows that describe this machine. images: why the node runs no registry images; empty if it does."""
    if can.simulated:
        return (Row('pods', 'simulated'),)
    return tuple(_rows(can, images, lambda name: _setting(disk, name)))


def encoded(rows: tuple[Row, ...]) -> str:
    return orjson.dumps([astuple(row) for row in rows]).decode()


def _rows(can: Capabilities, images: str, setting: Callable[[str], str]) -> Iterator[Row]:
    switches = (f'sysctl -w {name}={good}' for name, (bad, good) in SWITCHES.items() if setting(name) == bad)
    unlock = next(switches, '') if can.ids is None else ''

    def own(what: str, have: str, without: str, why: str) -> Row:
        return Row(what, f'{without} ({why})' if why else have, unlock if why else '')

    yield own('images', 'of registries, each container with its own files', 'stand-ins only', images)
    yield _users(can.ids)
    yield own('processes', 'each pod sees its own', "the machine's", can.refusals.get('pids', ''))
    yield own('network', 'each pod has its own', "the machine's", can.refusals.get('network', ''))
    if can.limits_memory:
        yield Row('limits', 'enforced by control groups')
    else:
        delegates = not images and os.path.exists('/sys/fs/cgroup/user.slice')
        yield Row('limits', 'memory is watched by the agent, cpu is free', DELEGATE if delegates else '')
    if os.geteuid() != 0 and int(setting(FIRST_PORT) or 0) > 0:
        have = f"pods' ports below {setting(FIRST_PORT)} are reached by pods, not by this machine"
        yield Row('ports', have, f'sysctl -w {FIRST_PORT}=0')


def _users(ids: Ids | None) -> Row:
    if ids is Ids.ROOT:
        return Row('users', "the machine's")
    if ids is Ids.RANGE:
        return Row('users', '65536 for each container')
    missing = [kind for kind in ('uid', 'gid') if not subordinate(f'/etc/sub{kind}')]
    if shutil.which('newuidmap') is None:
        remedy = 'apt install uidmap'
    elif missing:
        user = _name_of_user()
        remedy = f'usermod --add-subuids {SUBORDINATE} --add-subgids {SUBORDINATE} {user}' if user else ''
    else:
        remedy = ''
    return Row('users', 'one for each container', remedy)


def _name_of_user() -> str:
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return ''


def _setting(disk: Disk, name: str) -> str:
    """The value of a sysctl; empty if the kernel has no such setting."""
    try:
        return disk.read(Path('/proc/sys') / name.replace('.', '/')).decode().strip()
    except OSError:
        return ''
