"""Plain layers, with the kernel's overlayfs as the reference."""

import os
import random
import tarfile
from dataclasses import replace
from functools import partial

import pytest

from knode.node.linux import asroot
from knode.node.linux.asroot import RootCall
from knode.node.linux.userns import UserIdMode
from tests.support.containers.refusals import WITHOUT_FILE_FEATURES
from tests.support.registry.content import Entry, directory, link, tar
from tests.support.registry.node import KINDS, Node
from tests.support.registry.views import views

STACKS = 16


def random_entry(chance):
    def path():
        return '/'.join(chance.choices('abc', k=chance.choice((1, 1, 2, 2, 3))))

    name = path()
    parent, base = os.path.split(name)
    entry = partial(Entry, uid=chance.choice((0, 7)), gid=chance.choice((0, 8)), mode=chance.choice((0, 0o755, 0o6550)))
    choices = [
        entry(name, kind=tarfile.DIRTYPE),
        entry(name, chance.randbytes(4)),
        entry(f'{name}/file', chance.randbytes(4)),
        entry(name, kind=tarfile.SYMTYPE, link=chance.choice(('', '/', '../', '../../../../')) + path()),
        entry(f'{name}/same', kind=tarfile.LNKTYPE, link=f'{path()}/file'),
        Entry(f'{parent}/.wh.{base}'),
        Entry(f'{parent}/.wh..wh..opq'),
    ]
    return chance.choices(choices, weights=(6, 1, 8, 4, 0.5, 4, 1))[0]


@pytest.mark.needs('root', 'userns')
def test_random_layers_give_the_same_files_and_errors_as_with_overlayfs(tmp_path):
    chance = random.Random(1)
    stacks = [[[random_entry(chance) for _ in range(4)] for _ in range(4)] for _ in range(STACKS)]
    archives = [[tar(layer) for layer in stack] for stack in stacks]
    expected, found = (
        RootCall(ids, partial(views, ids, tmp_path / ids, archives)).run_blocking()
        for ids in (UserIdMode.ROOT, UserIdMode.TRACED)
    )
    for stack, of_kernel, of_plain in zip(stacks, expected, found, strict=True):
        assert of_plain == of_kernel, stack
    assert sum(isinstance(results[-1], dict) for results in expected) > STACKS // 4


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize('ids', [UserIdMode.ROOT, UserIdMode.TRACED])
def test_the_owner_and_mode_of_a_hard_link_apply_to_its_file_but_not_through_a_symbolic_link(tmp_path, ids):
    hard = partial(Entry, kind=tarfile.LNKTYPE, mode=0o700, uid=7)
    layer = [Entry('a', mode=0o644), hard('b', link='a'), Entry('c', mode=0o644), link('d', 'c'), hard('e', link='d')]
    [[files]] = RootCall(ids, partial(views, ids, tmp_path, [[tar(layer)]])).run_blocking()
    assert [files[name] for name in ('/a', '/b', '/c')] == ['100700 7:0 ', '100700 7:0 ', '100644 0:0 ']


@pytest.mark.needs('userns')
@pytest.mark.parametrize('ids', [kind for kind in KINDS if kind is not UserIdMode.TRACED])
@pytest.mark.parametrize('to_tracing', [True, False])
@pytest.mark.repetition('ids')
async def test_a_loaded_image_outlives_a_change_of_the_sandbox(tmp_path, served, ids, to_tracing):
    lower = [Entry('gone'), directory('home', mode=0o500, uid=7), Entry('home/su', b'program', mode=0o4511, gid=8)]
    upper = [Entry('.wh.gone'), Entry('same', kind=tarfile.LNKTYPE, link='home/su'), link('link', 'same')]
    served.content.image('x', '1', [lower, upper])
    old, new = (ids, UserIdMode.TRACED) if to_tracing else (UserIdMode.TRACED, ids)
    async with Node(tmp_path / 'changed', old) as node:
        image = await node.pull(f'{served.address}/x:1')
        node.records.put(replace(image, loaded=True), [], '')
    async with Node(tmp_path / 'changed', new) as node:
        await node.puller.installer.convert_loaded()
    async with Node(tmp_path / 'changed', new) as node, Node(tmp_path / 'fresh', new) as fresh:
        assert await node.store.verify(image.chain) == []
        await fresh.pull(f'{served.address}/x:1')

    def described(layer):
        found = {str(path.relative_to(layer)): path for path in layer.rglob('*')}
        return {
            name: (path.lstat()[0], path.lstat()[3:6], path.is_file() and path.read_bytes())
            for name, path in found.items()
        }

    for chain in image.chain:
        assert described(node.store.path(chain)) == described(fresh.store.path(chain))


async def test_layers_are_unpacked_checked_and_removed_without_chroot_devices_or_attributes(
    tmp_path, served, monkeypatch
):
    monkeypatch.setattr(asroot, 'COMMAND', (*WITHOUT_FILE_FEATURES, *asroot.COMMAND))
    lower = [Entry('d/gone'), Entry('d/f', b'good', uid=7, pax={'SCHILY.xattr.user.word': 'yes'})]
    served.content.image('x', '1', [lower, [Entry('d/.wh.gone')]])
    async with Node(tmp_path, UserIdMode.TRACED) as node:
        image = await node.pull(f'{served.address}/x:1')
    (node.store.path(image.chain[0]) / 'd/f').write_text('evil')
    async with Node(tmp_path, UserIdMode.TRACED) as node:
        assert await node.store.verify(image.chain) == [image.chain[0]]
        await node.store.sweep(set)
    assert os.listdir(tmp_path / 'layers-traced') == []
