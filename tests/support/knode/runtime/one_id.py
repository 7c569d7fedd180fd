"""Runs containers of a small image under real shims, with one user id or with root's real ones."""

import os
import sys
from dataclasses import replace
from pathlib import Path

from kcore.env import Env
from knode.images.layers.roots import OWNER
from knode.node.linux.userns import UserIdMode
from knode.pods import security
from knode.runtime.driver import ContainerSpec, ImageRoot, Mount, SandboxSpec, Streams
from knode.runtime.process import ProcessDriver
from tests.lab.waiting import until
from tests.support.tracer.running import busybox_layer

USUAL = security.bounding({}, replace(ProcessDriver(Env.real()).capabilities, change_user=True))
"""The capabilities of a container without a securityContext."""
PYTHON = os.path.realpath(sys.executable)
OF_MACHINE = [
    Mount(path, path, read_only=True)
    for path in dict.fromkeys(('/usr', '/etc/ld.so.cache', os.path.realpath(sys.base_prefix)))
]
FILES = {
    'etc/shadow': (0, 42, 0o640),
    'root/': (0, 0, 0o700),
    'root/key': (0, 0, 0o644),
    'bin/only-root': (0, 0, 0o700),
    'app/': (70, 71, 0o755),
    'app/config': (70, 71, 0o600),
    'staff/': (0, 50, 0o2770),
}
"""Files of the image, with their owners and modes. Its user `app` has the ids 70 and 71, and is in the group 50."""


def image_layer(directory: Path, ids: UserIdMode) -> Path:
    """Busybox and `FILES`, as a node with these ids has unpacked them. `OF_MACHINE` adds the machine's programs."""
    busybox_layer(directory)
    for name in ('lib', 'lib64'):
        (directory / name).symlink_to(f'usr/{name}')
    for name, (uid, gid, mode) in FILES.items():
        path = directory / name
        path.mkdir() if name.endswith('/') else path.write_text('#!/bin/sh\n')
        if ids is UserIdMode.ROOT:
            os.chown(path, uid, gid)
        elif uid or gid:
            os.setxattr(path, OWNER, b'%d:%d' % (uid, gid))
        path.chmod(mode)
    return directory


def driver_with(ids: UserIdMode) -> ProcessDriver:
    """A driver that skips the trial of the machine."""
    driver = ProcessDriver(Env.real())
    driver._zygote.ids = ids
    driver.capabilities = replace(driver.capabilities, isolates_fs=True, isolates_pids=True, ids=ids)
    return driver


class Pod:
    """One pod. `volume` is a directory of it that is like a new claim."""

    def __init__(self, driver: ProcessDriver, directory: Path, layer: Path) -> None:
        self.driver = driver
        self.directory = directory
        self.layer = layer
        self.volume = directory / 'volume'
        self.volume.mkdir(parents=True)
        self.volume.chmod(0o777)
        self.data = Mount(str(self.volume), '/data', has_data=True)
        self._count = 0

    async def open(self, **sandbox):
        spec = SandboxSpec(self.directory.name, 'default', 'p', str(self.directory), **sandbox)
        self.handle = await self.driver.open(spec, lambda: None)
        return self

    async def start(self, *argv, user='', mounts=(), **fields):
        self._count += 1
        name = f'c{self._count}'
        place = self.directory / name
        spec = ContainerSpec(
            *(f'{self.directory.name}-{name}', name, 0, argv, {'PATH': '/bin:/usr/bin:/usr/sbin'}, '/', f'{place}.log'),
            root=ImageRoot([str(self.layer)], f'{place}/upper', f'{place}/work', user),
            mounts=[*OF_MACHINE, *mounts],
            **{'capabilities': USUAL} | fields,
        )
        self.last = (await self.driver.start(self.handle, spec)).id
        return self.last

    def record(self, container=''):
        return next(record for record in self.driver.observe(self.handle) if record.id == (container or self.last))

    def lines(self, container=''):
        log = Path(self.record(container).log)
        return [line.split(' ', 3)[3] for line in log.read_text().splitlines()] if log.exists() else []

    async def ended(self, container=''):
        await until(lambda: self.record(container).finished_ns)
        return self.record(container)

    async def output(self, *argv, **fields):
        """The lines that a new container prints."""
        record = await self.ended(await self.start(*argv, **fields))
        assert record.started_ns, record.message
        return self.lines(record.id)

    async def sh(self, script, **fields):
        return await self.output('sh', '-c', f'exec 2>&1; {script}', **fields)

    async def python(self, program, **fields):
        return await self.output(PYTHON, '-ISuBc', program, **fields)

    async def idle(self, script=':', **fields):
        """Start a container that runs a script, and then stays."""
        container = await self.start('sh', '-ec', f'{script}; echo up; exec sleep 600', **fields)
        await until(lambda: self.lines(container) or self.record(container).finished_ns)
        assert self.lines(container) == ['up'], self.record(container)
        return container

    async def exec(self, container, script):
        path = self.directory / 'output'
        with path.open('wb') as output, open(os.devnull, 'rb') as nothing:
            streams = Streams(nothing.fileno(), output.fileno(), output.fileno())
            await self.driver.exec(self.handle, container, ['sh', '-c', script], streams)
        return path.read_text().splitlines()
