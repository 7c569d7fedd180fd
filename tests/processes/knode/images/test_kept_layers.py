"""A node uses the layers that it has again, but only while they are intact and their name still refers to them."""

import shutil

import pytest

from knode.images.layers import unpacker
from knode.images.layers.store import METADATA, Layer
from knode.images.reference import parse_reference
from knode.images.registry.hosted import Hosted
from knode.images.registry.progress import Progress
from knode.node.errors import ImageError
from knode.node.linux.userns import UserIdMode
from tests.support.registry.content import Content, Entry, digest_of
from tests.support.registry.node import Node, served

__all__ = ['served']

PUSHED = parse_reference('localhost:5000/app:1')


@pytest.fixture
async def node(tmp_path):
    async with Node(tmp_path / 'images', UserIdMode.TRACED) as made:
        yield made


def version_of(node, image):
    return (node.store.path(image.chain[-1]) / 'version').read_bytes()


async def test_a_second_pull_downloads_nothing_until_the_tag_has_moved(node, served):
    served.content.image('app', '1', [[Entry('version', b'old')]])
    first = await node.pull(f'{served.address}/app:1')
    downloaded = served.asked('blobs')
    assert (await node.pull(f'{served.address}/app:1')).id == first.id
    assert served.asked('blobs') == downloaded
    served.content.image('app', '1', [[Entry('version', b'new')]])
    assert version_of(node, await node.pull(f'{served.address}/app:1')) == b'new'


async def test_the_next_agent_sets_aside_the_damaged_layers_and_no_others(node, served):
    names = 'intact', 'changed', 'unlabelled', 'gone'
    served.content.image('app', '1', [[Entry(name, b'data')] for name in names])
    image = await node.pull(f'{served.address}/app:1')
    intact, changed, unlabelled, gone = image.chain
    (node.store.path(changed) / 'changed').write_bytes(b'dat')
    node.store.path(unlabelled).with_name(METADATA).write_text('{')
    shutil.rmtree(node.store.path(gone).parent)
    async with Node(node.root, node.ids) as restarted:
        assert await restarted.store.verify(image.chain) == [changed, unlabelled]
        assert [chain for chain in image.chain if restarted.store.path(chain).exists()] == [intact]
        await restarted.pull(f'{served.address}/app:1')
    assert (node.store.path(changed) / 'changed').read_bytes() == b'data'


@pytest.mark.needs('root', 'userns')
async def test_the_other_sandbox_takes_the_layers_over_without_their_archives(node, served):
    served.content.image('app', '1', [[Entry('lower', b'data')], [Entry('version', b'1', uid=70)]])
    image = await node.pull(f'{served.address}/app:1')
    async with Node(node.root, UserIdMode.ROOT) as other:
        assert not await other.store.convert(Layer(digest_of(b'unknown'), ''))
        for index, chain in enumerate(image.chain):
            assert await other.store.convert(Layer(chain, image.config.diff_ids[index], image.chain[:index]))
    assert version_of(other, image) == b'1'
    assert (other.store.path(image.chain[1]) / 'version').stat().st_uid == 70
    async with Node(node.root, UserIdMode.ROOT) as restarted:
        assert await restarted.store.verify(image.chain) == []


async def test_trees_are_removed_although_one_of_them_is_gone_already(tmp_path):
    (tmp_path / 'tree').mkdir()
    (tmp_path / 'tree/file').write_bytes(bytes(5000))
    assert await unpacker.remove_trees(UserIdMode.TRACED, [tmp_path / 'gone', tmp_path / 'tree']) >= 5000
    assert not (tmp_path / 'tree').exists()


@pytest.fixture
def hosted(node, env):
    return Hosted(env.disk, node.root, 5000)


def push(hosted, version):
    """Put an image into the directory of the cluster's registry. Returns the file of its layer."""
    content = Content()
    digest = content.image('app', '1', [[Entry('version', version)]])['digest']
    files = hosted.files
    written = {files.blob(name): data for name, data in content.blobs.items()}
    written[files.blob(digest)] = content.manifests['app', '1'][1]
    written |= {files.entry('app', digest): b'', files.tag('app', '1'): digest.encode()}
    for path, data in written.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    return next(path for path, data in written.items() if data.startswith(b'\x1f\x8b'))


@pytest.mark.parametrize(
    ('meanwhile', 'version'),
    [
        (lambda hosted: None, b'old'),
        (lambda hosted: push(hosted, b'new'), b'new'),
        (lambda hosted: hosted.files.tag('app', '1').unlink(), b'old'),
    ],
    ids=['unchanged', 'moved', 'deleted'],
)
async def test_a_pushed_image_is_unpacked_again_if_its_tag_has_moved_meanwhile(
    node, hosted, monkeypatch, meanwhile, version
):
    push(hosted, b'old')
    unpack = node.store.unpack

    async def slowly(*arguments):
        meanwhile(hosted)
        await unpack(*arguments)

    monkeypatch.setattr(node.store, 'unpack', slowly)
    assert version_of(node, await hosted.install(node.puller.installer, PUSHED, 'amd64', Progress())) == version


async def test_an_image_that_was_not_pushed_whole_is_refused_with_the_reason(node, hosted):
    with pytest.raises(ImageError, match="not found in the cluster's registry; push it first"):
        await hosted.install(node.puller.installer, PUSHED, 'amd64', Progress())
    layer = push(hosted, b'1')
    layer.unlink()
    with pytest.raises(ImageError, match=f'failed to pull and unpack image .*{layer.name}'):
        await hosted.install(node.puller.installer, PUSHED, 'amd64', Progress())


async def test_a_layer_that_is_a_link_in_the_registry_gives_no_hard_link_to_its_target(
    node, hosted, tmp_path, monkeypatch
):
    layer = push(hosted, b'1')
    target = layer.rename(tmp_path / 'elsewhere')
    layer.symlink_to(target)

    async def refuse(*_):
        raise ImageError(f'{target.stat().st_nlink} link')

    monkeypatch.setattr(node.store, 'unpack', refuse)
    with pytest.raises(ImageError, match=r': 1 link$'):
        await hosted.install(node.puller.installer, PUSHED, 'amd64', Progress())
