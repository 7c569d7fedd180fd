"""Runs a program in a container with limits."""

import tempfile
from pathlib import Path

from knode.runtime.driver import ImageRoot, Limits, Mount
from tests.lab.waiting import until

LIMITS = Limits(cpu_milli=1500, memory_bytes=1 << 29)


async def output(rig, handle, script, variables=(), shared=()):
    """What a script prints in a container whose image has this machine's programs."""
    image = Path(tempfile.mkdtemp(dir=rig.root))
    layer = image / 'layer'
    layer.mkdir()
    for name in ('bin', 'lib', 'lib64'):
        (layer / name).symlink_to(f'usr/{name}')
    record = await rig.start(
        handle,
        '/bin/sh',
        *('-c', script),
        cwd='/',
        limits=LIMITS,
        env=dict(variables),
        root=ImageRoot([str(layer)], str(image / 'upper'), str(image / 'work')),
        mounts=[Mount(path, path, read_only=True) for path in ('/usr', '/etc', *shared)],
    )
    await until(lambda: rig.record(handle, record.id).finished_ns, within_s=600)
    assert record.started_ns, record.message
    return [line.split(' ', 3)[3] for line in Path(record.log).read_text().splitlines()]
