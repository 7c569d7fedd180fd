"""Layers that an early release has stored without a checksum get one at the agent's start."""

from pathlib import Path

import pytest

from kcore.statefile import read_state, write_state
from knode import migrations
from knode.images.layers.store import METADATA
from knode.node.config import NodeConfig
from knode.node.errors import ImageError
from knode.node.keeper import CIDR_FILE
from knode.node.linux.userns import UserIdMode


class Layers:
    """A store of layers. The checksum of each is the length of its name, and reading `unreadable` fails."""

    def __init__(self, env, folder):
        self._env = env
        self._config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=folder)
        self.directory = self._config.layer_store / f'layers-{UserIdMode.SINGLE}'
        self.read = []

    def add(self, name, **metadata):
        (self.directory / name).mkdir(parents=True, exist_ok=True)
        write_state(self._env.disk, self.directory / name / METADATA, metadata)

    def metadata(self, name):
        return read_state(self._env.disk, self.directory / name / METADATA)

    async def check(self, ids, operation):
        name = Path(operation.args[0]).name
        self.read.append(name)
        if name == 'unreadable':
            raise ImageError('the child has died')
        return len(name)

    async def migrate(self):
        await migrations.add_checksums(self._config, self._env, UserIdMode.SINGLE)


@pytest.fixture
def layers(env, tmp_path, monkeypatch):
    made = Layers(env, tmp_path)
    monkeypatch.setattr(migrations.unpacker, 'call', made.check)
    return made


async def test_only_a_whole_layer_without_a_checksum_gets_one(layers):
    layers.add('old', chain='sha256:1', size=5)
    layers.add('new', chain='sha256:2', checksum=77)
    layers.add('nameless', size=5)
    layers.add('damaged')
    (layers.directory / 'damaged' / METADATA).write_text('{')
    (layers.directory / 'empty').mkdir()
    (layers.directory / 'file').touch()
    await layers.migrate()
    await layers.migrate()
    assert layers.read == ['old']
    assert layers.metadata('old') == {'chain': 'sha256:1', 'size': 5, 'checksum': 3}
    assert layers.metadata('new') == {'chain': 'sha256:2', 'checksum': 77}


async def test_the_checksum_of_another_agent_that_had_the_lock_first_stays(layers, monkeypatch):
    layers.add('old', chain='sha256:1')
    lock = migrations.LayerStore.lock

    def after_the_other(store, chain):
        layers.add('old', chain=chain, checksum=77)
        return lock(store, chain)

    monkeypatch.setattr(migrations.LayerStore, 'lock', after_the_other)
    await layers.migrate()
    assert layers.metadata('old') == {'chain': 'sha256:1', 'checksum': 77}


async def test_a_layer_that_cannot_be_read_is_left_to_the_next_start(layers):
    layers.add('unreadable', chain='sha256:1')
    await layers.migrate()
    await layers.migrate()
    assert (layers.read, layers.metadata('unreadable')) == (['unreadable'] * 2, {'chain': 'sha256:1'})


async def test_a_garbled_pod_cidr_of_an_early_release_does_not_stop_the_start(layers, env, tmp_path):
    (tmp_path / CIDR_FILE).write_bytes(b'127.\xff')
    await layers.migrate()
    assert read_state(env.disk, tmp_path / CIDR_FILE) == {'cidr': '127.\ufffd'}
