"""Opens a node's images, and pulls one."""

import pytest

from kcore.env import Env
from knode.images.reference import parse_reference
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.images.registry.keyring import Keyring
from knode.images.registry.progress import Progress


@pytest.fixture
async def open_images(tmp_path):
    """A function that opens the image stores of several nodes with one root."""
    opened = []

    async def make(node='a', hosts=None):
        images = RegistryImages(
            Env.real(), ImageSettings(tmp_path / 'layers', node, 'amd64', hosts or Hosts(), tmp_path)
        )
        await images.prepare()
        opened.append(images)
        return images

    yield make
    for images in opened:
        await images.close()


async def pull(images, registry, name):
    return await images.pull(parse_reference(f'{registry.address}/{name}'), Keyring(), Progress())
