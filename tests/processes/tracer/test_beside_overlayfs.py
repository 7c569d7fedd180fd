"""The same random operations on the tracer's layers and on the kernel's overlayfs. TRACER_SEEDS runs more seeds."""

import os
import shutil
from functools import partial

import pytest

from knode.node.linux import kernel
from knode.runtime.tracer.files import mounting
from knode.runtime.tracer.filesystem.machine import MachineOverlay
from knode.runtime.tracer.settings import Mount
from tests.support.tracer.operations import MOUNTS, Operations
from tests.support.tracer.running import Fork, fingerprint, traced

SEEDS = range(int(os.environ.get('TRACER_SEEDS', '3')))
LAYERS = 4
OPERATIONS = 250


def operate(seed):
    return Operations(seed).run(OPERATIONS)


def prepare(top):
    for name in MOUNTS:
        (top / 'base' / name).mkdir(parents=True)
        (top / 'mounts' / name / 'a').mkdir(parents=True)
        (top / 'mounts' / name / 'b').write_text(name)
    return [top / 'base']


def in_kernel(top, layers, upper, seed):
    work = upper.with_suffix('.work')
    work.mkdir()
    upper.mkdir()
    shutil.copystat(layers[0], upper)
    os.chown(upper, layers[0].stat().st_uid, layers[0].stat().st_gid)
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
    directories = f'lowerdir={":".join(map(str, layers))},upperdir={upper},workdir={work}'
    kernel.mount('overlay', str(upper), 'overlay', 0, f'userxattr,volatile,index=off,{directories}')
    for name in MOUNTS:
        kernel.mount(str(top / 'mounts' / name), str(upper / name), flags=kernel.MS_BIND)
    kernel.set_read_only(str(upper / 'sealed'), value=True, recursive=False)
    os.chroot(upper)
    os.chdir('/')
    return operate(seed)


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize('seed', SEEDS)
@pytest.mark.repetition('seed')
def test_results_are_those_of_the_kernel_and_each_writable_layer_serves_as_the_next_lower_one(tmp_path, seed):
    ours = prepare(tmp_path / 'ours')
    theirs = prepare(tmp_path / 'theirs')
    mounts = [
        Mount(str(tmp_path / 'ours/mounts/volume'), '/volume', notes=seed % 3 == 0),  # as a build's, or a pod's
        Mount(str(tmp_path / 'ours/mounts/sealed'), '/sealed', read_only=True),
    ]
    for layer in range(seed * LAYERS, (seed + 1) * LAYERS):
        our_upper, their_upper = (tmp_path / side / str(layer) for side in ('ours', 'theirs'))
        before = fingerprint(*ours, tmp_path / 'ours/mounts/sealed')
        wanted = Fork(partial(in_kernel, tmp_path / 'theirs', theirs, their_upper, layer)).result()
        got = traced(tmp_path, ours, partial(operate, layer), upper=our_upper, mounts=mounts, diff=True)
        for our_line, their_line in zip(got, wanted, strict=True):
            assert our_line == their_line, f'{our_line} instead of {their_line}'
        assert fingerprint(*ours, tmp_path / 'ours/mounts/sealed') == before
        ours.insert(0, our_upper)
        theirs.insert(0, their_upper)


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize('seed', SEEDS)
@pytest.mark.repetition('seed')
def test_the_layer_of_a_stand_in_gives_the_results_of_the_kernel(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(mounting, 'Overlay', MachineOverlay)  # so a directory of the test stands for the machine
    prepare(tmp_path / 'theirs')
    [machine] = prepare(tmp_path / 'ours')
    for path in ('a/a/a', 'a/b', 'b/c', 'c'):
        (machine / path).parent.mkdir(parents=True, exist_ok=True)
        (machine / path).write_text(path)
    (machine / 'a/c').mkdir()
    (machine / 'b/d').symlink_to('/a')
    mounts = [Mount(f'{tmp_path}/ours/mounts/{name}', f'/{name}', read_only=name == 'sealed') for name in MOUNTS]
    before = fingerprint(machine)
    wanted = Fork(partial(in_kernel, tmp_path / 'theirs', [machine], tmp_path / 'upper', seed)).result()
    assert traced(tmp_path, [machine], partial(operate, seed), mounts=mounts) == wanted
    assert fingerprint(machine) == before
