"""The cost of file permissions with one user id: containers that a tracer checks, beside the same ones without it.

A container with the capability SYS_PTRACE is not traced. The CPU time is that of shim, tracer and container.
No cluster runs, so a start does not include the work of the agent and the control plane.
"""

import itertools
import shutil
from collections.abc import Sequence
from typing import NamedTuple

import psutil

from bench.common import BenchError, CannotRun, now
from bench.figures import Figures, emit
from bench.images.lab import Lab, processes_cpu_s
from knode.node.linux.userns import UserIdMode
from knode.runtime.driver import Mount
from knode.runtime.shim.namespaced import SYS_PTRACE
from tests.support.knode.runtime.one_id import PYTHON, USUAL, Pod, driver_with, image_layer

POSTGRES = '/usr/lib/postgresql/15/bin'
STARTS = 15
_NEW_DATABASE = f'{POSTGRES}/initdb -N -D /data/db'
_DATABASE = f"""{_NEW_DATABASE}; {POSTGRES}/pg_ctl -D /data/db -l /data/log -o '-k /tmp -h "" -F' start
    {POSTGRES}/pgbench -h /tmp -qi postgres"""
_REDIS = '(redis-server --port 0 --unixsocket /tmp/s --dir /data --appendonly yes &); until test -S /tmp/s; do :; done'


class Work(NamedTuple):
    """A command that is measured, with `{size}` for its size, and the script that prepares it."""

    command: str
    size: int = 1
    before: str = ':'


WORK = {
    'pgbench': Work(f'{POSTGRES}/pgbench -h /tmp -c 4 -t {{size}} postgres', 750, _DATABASE),
    'initdb': Work(_NEW_DATABASE),
    'Redis': Work('redis-benchmark -s /tmp/s -t set,get -n {size}', 50_000, _REDIS),
    "Python's imports": Work(f'{PYTHON} -ISB -c "import asyncio, http.server, json, ssl, urllib.request"'),
    'fork and exec': Work('for n in $(seq {size}); do /usr/bin/true; done', 200),
}


async def measure(lab: Lab) -> None:
    if not all(map(shutil.which, (f'{POSTGRES}/pgbench', 'redis-server', 'redis-benchmark'))):
        raise CannotRun('the case `permissions` needs the packages postgresql-15 and redis-server')
    layer = image_layer(lab.directory / 'permissions', UserIdMode.SINGLE)
    (layer / 'etc/localtime').symlink_to('/usr/share/zoneinfo/Etc/UTC')  # or glibc looks for it at each use of the time
    driver = driver_with(UserIdMode.SINGLE)
    pods = (Pod(driver, lab.directory / f'pod-{number}', layer) for number in itertools.count())
    sides = (USUAL, [*USUAL, SYS_PTRACE])
    try:
        for case, user in (('start as a user', 'app'), ('start as root with a volume', '')):
            figures = Figures(), Figures()
            for _ in range(lab.count(STARTS)):
                for side, capabilities in zip(figures, sides, strict=True):
                    side.add(**await _start(next(pods), user, capabilities))
            emit('images', f'beside no checks: {case}', figures[0], ('no checks', figures[1]))
        for case, work in WORK.items():
            figures = Figures(), Figures()
            for _ in range(lab.settings.runs):
                for side, capabilities in zip(figures, sides, strict=True):
                    side.add(**await _work(next(pods), work._replace(size=lab.count(work.size)), capabilities))
            emit('images', f'beside no checks: {case}', figures[0], ('no checks', figures[1]))
    finally:
        await driver.close()


def _cpu_s(pod: Pod) -> float:
    shim = psutil.Process(pod.handle.pid)
    return processes_cpu_s([shim, *shim.children(recursive=True)])


async def _start(pod: Pod, user: str, capabilities: Sequence[int]) -> dict[str, float]:
    began = now()
    await pod.open()
    try:
        await pod.start('sleep', '600', user=user, capabilities=capabilities, mounts=[pod.data])
        return {'wall_ms': 1000 * (now() - began), 'cpu_ms': 1000 * _cpu_s(pod)}
    finally:
        await pod.driver.remove(pod.handle)


async def _work(pod: Pod, work: Work, capabilities: Sequence[int]) -> dict[str, float]:
    (pod.directory / 'shm').mkdir()
    (pod.directory / 'shm').chmod(0o1777)
    mounts = [pod.data, Mount(f'{pod.directory}/shm', '/dev/shm')]
    await pod.open()
    try:
        container = await pod.idle(user='app', capabilities=capabilities, mounts=mounts)
        await pod.exec(container, f'({work.before}) >/dev/null 2>&1')
        before = _cpu_s(pod)
        began = now()
        printed = await pod.exec(container, f'{work.command.format(size=work.size)} && echo done')
        if printed[-1:] != ['done']:
            raise BenchError('\n'.join(printed))
        return {'wall_ms': 1000 * (now() - began), 'cpu_ms': 1000 * (_cpu_s(pod) - before)}
    finally:
        await pod.driver.remove(pod.handle)
