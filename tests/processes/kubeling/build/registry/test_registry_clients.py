"""The clients of the cluster's registry: nodes, which read its files, and skopeo."""

import asyncio
import json
import os
from pathlib import Path

import pytest

from knode.images.registry.hosted import Hosted
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.images.registry.installer import Installer
from knode.images.store import ImageStore
from knode.node.errors import ImageError
from kubeling.build.registry import api
from tests.support.registry.archives import oci_layout
from tests.support.registry.content import Content, Entry


def node(served, name='node-1'):
    """The images of a node that asks no registry."""
    root = served.storage.files.root.parent
    place = ImageSettings(root, name, 'amd64', Hosts(), root, hosted=Hosted(served.env.disk, root, served.port))
    return ImageStore(served.env, root, registry=RegistryImages(served.env, place))


async def word_of(store, reference):
    return Path((await store.pull(reference).task).layers[0], 'word').read_text()


@pytest.mark.needs('userns')
async def test_a_node_pulls_the_latest_push_also_one_during_its_pull(served, monkeypatch):
    store = node(served)
    name = f'localhost:{served.port}/app'
    install = Installer.install
    assert store.find(name) is None
    with pytest.raises(ImageError, match="not found in the cluster's registry"):
        await word_of(store, name)
    first = await served.image('app', 'latest', 'one')

    async def overtaken(*arguments):
        monkeypatch.setattr(Installer, 'install', install)
        await served.image('app', 'latest', 'two')
        return await install(*arguments)

    monkeypatch.setattr(Installer, 'install', overtaken)
    assert await word_of(store, name) == 'two'
    await served.image('app', 'latest', 'one')
    assert await word_of(store, name) == 'one'
    assert await word_of(node(served, 'later'), f'127.0.0.1:{served.port}/app@{first["digest"]}') == 'one'
    assert not any(map(store.is_hosted, (f'localhost:{served.port + 1}/app', 'app', 'host:/bin/sh')))


@pytest.mark.needs('skopeo')
async def test_skopeo_pushes_mounts_pulls_lists_and_deletes(served, tmp_path, monkeypatch):
    async def skopeo(*argv):
        process = await asyncio.create_subprocess_exec(
            'skopeo',
            '--insecure-policy',
            f'--registries-conf={tmp_path}/registries.conf',
            *argv,
            stdout=-1,
            stderr=-1,
            env={'PATH': os.environ['PATH'], 'HOME': str(tmp_path)},
        )
        output, errors = await process.communicate()
        assert process.returncode == 0, errors
        return output

    def created(name, kind, digest):
        made.append((name, kind))
        return original(name, kind, digest)

    def begin(name):
        uploaded.append(name)
        return begin_upload(name)

    made = []
    uploaded = []
    original = api._created
    begin_upload = served.uploads.begin
    monkeypatch.setattr(api, '_created', created)
    monkeypatch.setattr(served.uploads, 'begin', begin)
    content = Content()
    host = f'localhost:{served.port}'
    images = {f'linux/{a}': content.image('a', '', [[Entry(a)]], architecture=a) for a in ('amd64', 'arm64')}
    (tmp_path / 'in' / 'blobs' / 'sha256').mkdir(parents=True)
    for file in oci_layout(content, top := content.index('a', '', images), {}):
        (tmp_path / 'in' / file.name).write_bytes(file.data)
    (tmp_path / 'registries.conf').write_text(f'[[registry]]\nlocation = "{host}"\ninsecure = true\n')
    await skopeo('copy', '--all', f'oci:{tmp_path}/in', f'docker://{host}/one:1')
    await skopeo('copy', '--all', f'docker://{host}/one:1', f'docker://{host}/team/two:2')
    assert (made.count(('team/two', 'blobs')), uploaded.count('team/two')) == (4, 2)  # both layers are mounted
    await skopeo('copy', '--all', f'docker://{host}/team/two:2', f'oci:{tmp_path}/out')
    assert json.loads((tmp_path / 'out' / 'index.json').read_text())['manifests'][0]['digest'] == top['digest']
    await skopeo('delete', f'docker://{host}/one:1')
    tags = [json.loads(await skopeo('list-tags', f'docker://{host}/{name}'))['Tags'] for name in ('one', 'team/two')]
    assert tags == [[], ['2']]
