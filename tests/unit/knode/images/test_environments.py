"""The nodes of a machine share each `venv:` image, and the last one that has it removes it."""

import contextlib

import pytest

from knode.images import environments
from knode.images.environments import READY, Environments

pytestmark = pytest.mark.needs('linux')


@pytest.fixture
def reference(tmp_path):
    (tmp_path / 'requirements.txt').touch()
    return f'venv:{tmp_path}/requirements.txt'


@pytest.fixture
def nodes(env, tmp_path, monkeypatch):
    """The environments of two nodes. A build only makes the folder."""

    async def build(_self, _requirements, home, *_):
        home.mkdir(exist_ok=True)
        (home / READY).write_text('5')

    monkeypatch.setattr(Environments, '_build', build)
    return [Environments(env, tmp_path / name, tmp_path / 'shared') for name in ('first', 'second')]


async def test_an_environment_stays_until_its_last_node_removes_it(nodes, reference, tmp_path):
    first, second = nodes
    image = await first.build(reference)
    assert await second.build(reference) == image
    [name] = first.built()
    assert await first.remove(name) == 0
    assert (first.find(reference), second.find(reference)) == (None, image)
    await second.remove(name)
    assert second.built() == {}
    assert not (tmp_path / 'shared' / name).exists()


async def test_an_environment_that_a_pod_asks_for_during_its_removal_stays(nodes, reference, monkeypatch):
    node, _ = nodes
    image = await node.build(reference)
    [name] = node.built()
    held = environments.held

    @contextlib.asynccontextmanager
    async def after_a_build(*lock):
        monkeypatch.setattr(environments, 'held', held)
        await node.build(reference)
        yield

    monkeypatch.setattr(environments, 'held', after_a_build)
    assert await node.remove(name) == 0
    assert node.find(reference) == image


async def test_an_incomplete_environment_is_built_again_behind_the_nodes_link(nodes, reference, tmp_path):
    node, _ = nodes
    image = await node.build(reference)
    [name] = node.built()
    (tmp_path / 'shared' / name / READY).unlink()
    assert node.find(reference) is None
    assert await node.build(reference) == image
