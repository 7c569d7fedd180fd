"""An image of `kctl image build` runs on the cluster's node."""

from __future__ import annotations

import pytest

from knode.images.layers.removal import remove_tree

pytestmark = pytest.mark.e2e


async def test_a_built_image_is_loaded_and_runs_with_its_files_and_its_user(pods, tmp_path):
    (tmp_path / 'Dockerfile').write_text(f'FROM {pods.registry.image("shell")}\nRUN echo made > /made\nUSER data\n')
    done = pods.machine.kctl('image', 'build', '-t', 'example.test/built:1', str(tmp_path))
    remove_tree(pods.machine.data.parent / 'home/.cache')
    assert 'node-1: loaded example.test/built:1' in done.stderr
    assert await pods.script('cat /made; id -u', image='example.test/built:1') == ['made', '999']
