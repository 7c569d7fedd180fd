from functools import partial

import pytest

from tests.support.tracer.networked import in_pod
from tests.support.tracer.owner import home, stranger, terminal, volume, without_landlock
from tests.support.tracer.running import busybox_layer, fingerprint, traced

__all__ = ['home', 'stranger', 'terminal', 'volume', 'without_landlock']


@pytest.fixture(scope='module')
def layer(tmp_path_factory):
    """A layer with busybox, which no test of the module may change."""
    made = busybox_layer(tmp_path_factory.mktemp('layer'))
    before = fingerprint(made)
    yield made
    assert fingerprint(made) == before


@pytest.fixture
def inside(tmp_path, layer):
    """Runs a function as the first process of a container, and returns its result."""
    return partial(traced, tmp_path, [layer])


@pytest.fixture
def networked(tmp_path):
    """Runs a function as a pod with a network, on a machine of its own, and returns its result."""
    return partial(in_pod, tmp_path)
