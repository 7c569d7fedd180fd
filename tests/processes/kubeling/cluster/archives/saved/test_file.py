"""Unpacking the volumes and images of a saved cluster."""

import base64
import os
import stat

import pytest

from kcore.env import Env
from knode.images.layers.removal import remove_tree
from knode.images.registry.hosted import Hosted
from knode.images.registry.records import Records
from knode.node.linux import userns
from kubeling.cluster.archives.saved import file
from kubeling.cluster.archives.saved.files import SavedFiles
from tests.support.kubeling.cluster.archives.saved.craft import EXAMPLE, entry
from tests.support.kubeling.cluster.archives.saved.unpacking import unpacked


@pytest.mark.needs('userns')
def test_version_1_gives_its_volume_its_image_and_its_registry(tmp_path):
    volumes = tmp_path / 'volumes'
    images = tmp_path / 'images'
    env = Env.real()
    volumes.mkdir(), images.mkdir()
    with (
        file.opened(EXAMPLE) as saved,
        SavedFiles(saved, volumes, images, ['node-1', 'node-2'], env).unpacking(userns.best_user_id_mode(), sync=False),
    ):
        assert str(saved.index.choice) == 'Kubernetes 1.35 with --feature-gates ImageVolume=false'
    try:
        (data,) = volumes.glob('pvc-*/data')
        assert (os.readlink(data / 'link'), stat.S_IMODE((data / 'db').stat().st_mode)) == ('db/table', 0o700)
        (image,) = Records(env, images, 'node-2').stored()
        assert (image.tags, image.config.cmd) == (('docker.io/library/example:1',), ('/opt/tool',))
        (upper,) = (path.parents[1] for path in images.glob('layers-*/*/fs/opt/tool'))
        assert stat.S_ISCHR((upper / 'etc/old').stat().st_mode), 'a deleted file stays deleted'
        assert ((upper / 'opt/tool').read_text(), stat.S_IMODE((upper / 'opt/tool').stat().st_mode)) == ('tool', 0o4755)
        assert {'localhost:22815', 'localhost:5000'} <= Hosted(env.disk, images, 5000).hosts
    finally:
        remove_tree(volumes), remove_tree(images)


@pytest.mark.needs('userns')  # as for images, the file system must have attributes
def test_a_layer_gets_no_attribute_that_steers_the_kernel(tmp_path):
    names = (
        'user.mine',
        'user.overlay.opaque',
        'user.overlay.redirect',
        'trusted.overlay.redirect',
        'security.selinux',
    )
    content = entry('.', xattrs=dict.fromkeys(names, base64.b64encode(b'y').decode()))
    assert unpacked(tmp_path, content, 'layer') == {}
    found = {
        name
        for name in names
        if name in os.listxattr(tree := tmp_path / 'home/tree') and os.getxattr(tree, name) == b'y'
    }
    assert found == {'user.mine', 'user.overlay.opaque'}
