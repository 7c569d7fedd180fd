"""Getting a control group of version 2 from systemd, which lets programs manage only what it has delegated to them.

The agent asks for a scope with `Delegate=yes`, and moves into a leaf of it: a group that hands controllers down may
hold no processes. Its shims start there, too, and the containers' groups lie beside the leaf. systemd removes the scope
with its last process. The supervisor stays where it was started, so a login session remains open, and with it the
user's manager, which logind would otherwise stop at the logout.

A system unit of an ordinary user has no manager that it may ask, so it uses its own group (`UNIT_VARIABLE`).
Source: systemd's CGROUP_DELEGATION.md, org.freedesktop.systemd1(5).
"""

import asyncio
import contextlib
import os
import subprocess
from collections.abc import Collection
from pathlib import Path

import structlog

from kcore import presence
from kcore.env import Env
from knode.node.linux import host
from knode.node.naming import short_hash
from knode.runtime import remedies

log = structlog.get_logger('knode.cgroups')

MOUNT = Path('/sys/fs/cgroup')
LEAF = 'kubeling-agent'
UNIT_VARIABLE = 'KUBELING_DELEGATED_UNIT'
"""The variable in which a systemd unit names its own control group, if the agent may make groups inside it."""
WAIT_S = 10.0
POLL_S = 0.005
MANAGER = ('org.freedesktop.systemd1', '/org/freedesktop/systemd1', 'org.freedesktop.systemd1.Manager')
DROP_IN = '/etc/systemd/system/user@.service.d'
USUAL_WEIGHT = 100
"""The CPU weight of a new group of version 2."""


def applies() -> bool:
    """Whether systemd manages control groups of version 2 on this machine. Source: sd_booted(3)."""
    return os.path.isdir('/run/systemd/system') and presence.exists(MOUNT / 'cgroup.controllers')


def name_of(data_dir: Path) -> str:
    """The name of an agent's scope, and of the group above its pods."""
    return f'kubeling-{short_hash(str(data_dir))}'


def weight_at(nice: int, usual: int = USUAL_WEIGHT) -> int:
    """The CPU weight that equals a nice value. Each step is a factor of 1.25. Source: sched(7)."""
    return max(1, round(usual / 1.25**nice))


def group_of(pid: int | str = 'self') -> Path:
    """A process's group of version 2. Raises OSError."""
    return MOUNT / host.read_file(f'/proc/{pid}/cgroup').decode().rpartition('0::/')[2].strip()


async def take(env: Env, data_dir: Path) -> None:
    """Move this process into the leaf of a delegated group. A failure is logged, and leaves it where it is."""
    if not applies():
        return
    try:
        own = group_of()
        unit = own.parent if own.name == LEAF else own
        if str(unit) != os.environ.get(UNIT_VARIABLE):
            async with asyncio.timeout(WAIT_S):
                unit = await _enter_scope(env, f'{name_of(data_dir)}.scope', unit.name)
        (unit / LEAF).mkdir(0o755, exist_ok=True)
        _move_all(unit, unit / LEAF)
    except OSError as e:
        log.warning('systemd delegates no control group', err=str(e) or 'no answer')


async def share(env: Env, data_dir: Path) -> None:
    """Take one delegated group for all agents of this process.

    Otherwise each would move it out of the other's group.
    """
    await take(env, data_dir)
    if applies() and group_of().name == LEAF:
        os.environ[UNIT_VARIABLE] = str(group_of().parent)


def _move_all(source: Path, target: Path) -> None:
    """Move a group's processes, and those that they fork meanwhile. Raises OSError."""
    tried: set[bytes] = set()
    while pids := {*host.read_file(f'{source}/cgroup.procs').split()} - tried:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):  # it has ended
                host.write_file(f'{target}/cgroup.procs', pid.decode())
        tried |= pids


async def _enter_scope(env: Env, scope: str, unit: str) -> Path:
    """Start the scope, or join it if the pods of an earlier agent keep it alive. Raises OSError."""
    pid = str(os.getpid())
    properties = [
        ('Description', 's', 'Kubeling node'),
        ('PIDs', 'au', '1', pid),
        ('Delegate', 'b', 'true'),
        ('TasksMax', 't', str((1 << 64) - 1)),
        ('CollectMode', 's', 'inactive-or-failed'),
    ]
    if os.nice(0):
        properties.append(('CPUWeight', 't', str(weight_at(os.nice(0)))))
    if unit.endswith('.service'):  # at a shutdown the service stops first, and ends the pods in order
        properties.append(('Before', 'as', '1', unit))
    arguments = (scope, 'fail', str(len(properties)), *(word for words in properties for word in words), '0')
    while refusal := await env.disk.offload(_call, 'StartTransientUnit', 'ssa(sv)a(sa(sv))', *arguments):
        if 'already' not in refusal:
            raise OSError(refusal)
        if not await env.disk.offload(_call, 'AttachProcessesToUnit', 'ssau', scope, f'/{LEAF}', '1', pid):
            break
        await asyncio.sleep(POLL_S)  # the scope is ending
    while scope not in (own := group_of()).parts:  # noqa: ASYNC110 — systemd answers before it has run the job
        await asyncio.sleep(POLL_S)
    return own.parent if own.name == LEAF else own


def _call(*words: str) -> str:
    """Call a method of this user's service manager, and return the error. Raises OSError."""
    argv = ['busctl', '--user' if os.geteuid() else '--system', f'--timeout={WAIT_S:g}', 'call', *MANAGER, *words]
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)  # noqa: S603
    return (done.stderr.strip() or f'busctl: status {done.returncode}') if done.returncode else ''


def remedy(enforced: Collection[str]) -> str:
    """The command that would give the agent the missing controllers; empty if none is known."""
    if not applies() or os.geteuid() == 0:
        return ''
    if not enforced:
        return '(as yourself) start the cluster in a login session with dbus-user-session, or by `kctl server install`'
    if {'cpu', 'memory', 'pids'} & {*host.read_file(str(MOUNT / 'cgroup.controllers')).decode().split()} <= {*enforced}:
        return ''
    write = f"printf '[Service]\\nDelegate=cpu memory pids\\n' >{DROP_IN}/delegate.conf"
    return remedies.in_one_shell([f'mkdir -p {DROP_IN}', write, 'reboot'])
