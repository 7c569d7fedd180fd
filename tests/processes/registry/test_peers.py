"""Against other implementations: Debian's docker-registry serves an image, and skopeo pushes and exports it."""

import subprocess
from pathlib import Path

import pytest

from knode.images.archive import open_archive
from knode.node.errors import RegistryRefused
from tests.support.registry.archives import docker_save
from tests.support.registry.content import Entry, tar
from tests.support.registry.docker_registry import address

__all__ = ['address']

pytestmark = pytest.mark.needs('skopeo')
LAYERS = [Entry('a', b'one'), Entry('gone')], [Entry('b', b'two'), Entry('.wh.gone')]


def copy(tmp_path, *target):
    (tmp_path / 'in.tar').write_bytes(tar(docker_save(['app:1'], LAYERS, Cmd=['run'])))
    argv = ['skopeo', '--insecure-policy', 'copy', '-q', f'docker-archive:{tmp_path}/in.tar', *target]
    subprocess.run(argv, check=True, timeout=60)


@pytest.mark.needs('docker-registry', 'userns')
async def test_an_image_is_pulled_from_docker_registry(node, address, tmp_path):
    copy(tmp_path, '--dest-tls-verify=false', '--dest-no-creds', f'docker://{address}/me/app:1')
    image = await node.pull(f'{address}/me/app:1')
    assert {name: Path(path).read_bytes() for name, path in node.files(image).items()} == {'a': b'one', 'b': b'two'}
    assert await node.pull(image.digests[0]) == image
    with pytest.raises(RegistryRefused, match='not found'):
        await node.pull(f'{address}/me/app:2')


@pytest.mark.parametrize('form', ['docker-archive', 'oci-archive', 'oci'])
def test_an_archive_written_by_skopeo_is_read(tmp_path, form):
    copy(tmp_path, f'{form}:{tmp_path}/out:example.test/app:1')
    with open_archive(tmp_path / 'out') as [image]:
        assert (image.names, image.config.cmd, len(image.layers)) == (('example.test/app:1',), ('run',), 2)
