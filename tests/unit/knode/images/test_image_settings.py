"""What the settings of a node mean for its images. The tests play the registries."""

import asyncio

import pytest

from kcore.contracts.programs import STAND_INS_ANNOTATION
from knode.images.catalogue import Image
from knode.images.registry.images import RegistryImages
from knode.images.settings import open_images
from knode.images.store import OFFER
from knode.node.config import NodeConfig
from knode.node.errors import ImageError, RegistryRefused

pytestmark = pytest.mark.needs('linux')

BOTH = 'registry', 'catalogue'


@pytest.fixture
def images(env, tmp_path, monkeypatch):
    """Opens the images of a node whose registries seem unreachable at first, and then answer by `pull`."""

    async def why_not(*_):
        return 'the registry is unreachable'

    async def refuse(*_):
        raise ImageError('no answer')

    def make(pull=refuse, **settings):
        monkeypatch.setattr(RegistryImages, 'pull', pull)
        return open_images(NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, **settings), env)

    monkeypatch.setattr(RegistryImages, 'why_not', why_not)
    return make


def test_the_images_lie_in_the_directory_that_the_nodes_share(images, tmp_path):
    assert images(image_dir=tmp_path / 'shared').directory == tmp_path / 'shared'


@pytest.mark.parametrize(
    ('settings', 'at_once'),
    [
        ({}, 1),
        ({'serialize_image_pulls': False, 'max_parallel_image_pulls': 2}, 2),
        ({'serialize_image_pulls': False}, 3),
    ],
)
async def test_only_so_many_images_are_pulled_at_once(images, settings, at_once):
    running = set()
    counts = []

    async def pull(_, reference, *__):
        running.add(reference)
        await asyncio.sleep(0)
        counts.append(len(running))
        running.remove(reference)
        return Image(str(reference), str(reference), ())

    store = images(pull, **settings)
    await asyncio.gather(*(store.pull(f'localhost/{name}').task for name in 'abc'))
    assert max(counts) == at_once


async def test_a_stand_in_replaces_an_unreachable_image_only_if_the_node_and_the_pod_allow_it(images):
    assert (await images(image_sources=BOTH).pull('busybox').task).is_fallback
    for settings, stand_in in (({'refuse_stand_ins': True}, True), ({}, False)):
        with pytest.raises(ImageError, match=r'^no answer$'):
            await images(image_sources=BOTH, **settings).pull('busybox', stand_in=stand_in).task


@pytest.mark.parametrize(('status', 'text'), [(404, 'refused'), (429, f'refused. {OFFER}')])
async def test_a_stand_in_is_offered_after_a_refusal_unless_the_image_does_not_exist(images, status, text):
    async def pull(*_):
        raise RegistryRefused('refused', status=status)

    with pytest.raises(ImageError) as raised:
        await images(pull).pull('busybox').task
    assert str(raised.value) == text


def test_a_node_that_is_asked_for_stand_ins_still_asks_no_registry_without_that_source(images):
    store = images(image_sources=('catalogue',))
    store.node = lambda: {'metadata': {'annotations': {STAND_INS_ANNOTATION: 'true'}}}
    with pytest.raises(ImageError, match='this node asks no registry'):
        store.find('localhost/unknown')
