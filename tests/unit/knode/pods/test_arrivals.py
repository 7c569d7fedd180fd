"""A pod that waits for an image starts when the image arrives, and not when its back-off ends."""

import asyncio

import pytest

from kcore import routine
from kcore.sim import World
from knode.images.arrivals import Arrivals, ImageWaiter
from knode.images.catalogue import Image
from knode.node.errors import ImageError
from tests.support.rig import VirtualNode

NAME = 'localhost:5001/app:1'


class Images:
    """A node's images and the cluster's own registry. Pulls succeed only for what was pushed there."""

    refusal = ''

    def __init__(self, *, has_registry):
        self._has_registry = has_registry
        self.image = None
        self.digest = ''
        self.pulls = 0

    def find(self, reference):
        return self.image

    async def verify(self, reference):
        return ''

    def is_incomplete(self, reference):
        return False

    def is_own(self, reference):
        return self.hosted(reference) is not None

    def hosted(self, reference):
        return self if self._has_registry else None

    def pushed(self, reference):
        return self.digest

    async def pull(self, reference, keyring, progress):
        self.pulls += 1
        if not self.digest:
            raise ImageError('not found')
        self.load()
        return self.image

    def load(self):
        self.image = Image(NAME, 'sha256:1', ('x',))

    def push(self):
        self.digest = 'sha256:2'


@pytest.mark.parametrize(
    ('way', 'policy', 'source'),
    [
        ('load', 'IfNotPresent', 'registry'),
        ('load', 'IfNotPresent', 'catalogue'),
        ('load', 'Never', 'registry'),
        ('push', 'IfNotPresent', 'catalogue'),
        ('push', 'Always', 'registry'),
    ],
)
def test_a_pod_starts_as_soon_as_its_image_has_arrived(tmp_path, way, policy, source):
    images = Images(has_registry=way == 'push')
    node = VirtualNode(tmp_path, registry=images, sources=(source,))

    async def script():
        node.create('p', containers=[{'name': 'c', 'image': NAME, 'imagePullPolicy': policy}])
        await asyncio.sleep(75)
        assert images.pulls <= 4, 'the back-off holds while nothing arrives'
        getattr(images, way)()
        await asyncio.sleep(1)
        state = node.status('p')['containerStatuses'][0]['state']
        assert 'running' in state, state

    node.run(script)


@pytest.mark.parametrize(
    ('policy', 'has_older', 'pulls'),
    [('IfNotPresent', True, 0), ('Never', False, 0), ('IfNotPresent', False, 1), ('Always', True, 1)],
)
def test_a_pushed_image_is_pulled_only_as_the_policy_says(tmp_path, policy, has_older, pulls):
    images = Images(has_registry=True)
    node = VirtualNode(tmp_path, registry=images, sources=('catalogue',))
    if has_older:
        images.load()
    images.push()

    async def script():
        node.create('p', containers=[{'name': 'c', 'image': NAME, 'imagePullPolicy': policy}])
        await asyncio.sleep(5)

    node.run(script)
    assert images.pulls == pulls
    assert bool(node.heard('p', 'Started')) == (policy != 'Never')


def test_an_idle_cluster_in_virtual_time_does_not_poll_for_images():
    asked = []

    def offer(name):
        asked.append(name)
        return ''

    async def script():
        routine.ACTIVITY.set(routine.Activity())
        arrivals = Arrivals(offer)
        arrivals.add(ImageWaiter(NAME, '', lambda: None))
        await asyncio.sleep(60)
        await arrivals.close()

    World(1).run(script())
    assert asked == [NAME]
