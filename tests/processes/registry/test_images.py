"""A node's own images: found, shared with other nodes, removed, and whole after any end of the agent."""

import asyncio
import json
import os
import random
import subprocess
import sys
import threading
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from kcore.env import Env
from knode.images.collector import GcPolicy, ImageCollector
from knode.images.reference import parse_reference
from knode.images.registry.hosts import Hosts
from knode.images.registry.images import ImageSettings, RegistryImages
from knode.images.registry.keyring import Keyring, Login
from knode.images.registry.progress import Progress
from knode.images.store import ImageStore
from knode.node.errors import ImageError
from knode.node.linux.asroot import COMMAND
from knode.pods.metrics import KubeletMetrics
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause
from tests.support.paths import ROOT
from tests.support.registry.content import Entry, digest_of, tar
from tests.support.registry.images import open_images, pull
from tests.support.registry.node import Node
from tests.support.registry.server import RegistryServer

__all__ = ['open_images']

pytestmark = pytest.mark.needs('userns')

BASE = [Entry('base', os.urandom(300_000))]
OWN = [Entry('own', os.urandom(200_000))]


async def test_a_pulled_image_has_the_settings_that_a_container_needs(open_images, served):
    config = {
        'Entrypoint': ['/run'],
        'Cmd': ['x'],
        'Env': ['A=1'],
        'User': 'me',
        'WorkingDir': '/w',
        'StopSignal': 'SIGINT',
    }
    made = served.content.image('app', '1', [BASE, OWN], config=config)
    images = await open_images()
    assert images.refusal is None
    image = await pull(images, served, 'app:1')
    assert (image.entrypoint, image.cmd, dict(image.env)) == (('/run',), ('x',), {'A': '1'})
    assert (image.user, image.cwd, image.stop_signal, image.digest) == ('me', '/w', 'SIGINT', made['digest'])
    assert image.id == f'{served.address}/app@{made["digest"]}'
    assert [os.listdir(layer) for layer in image.layers] == [['own'], ['base']]
    again = await open_images()
    assert again.find(parse_reference(f'{served.address}/app:1')) == image
    assert again.find(parse_reference(image.id)).layers == image.layers
    assert again.find(parse_reference(f'{served.address}/app:2')) is None
    [listed] = ImageStore(Env.real(), again.place.root / 'own', registry=again, sources=('registry',)).listed()
    assert listed['names'] == [image.id, f'{served.address}/app:1']
    assert listed['sizeBytes'] > 500_000


async def test_a_tag_moves_to_the_image_that_was_pulled_last(open_images, served):
    images = await open_images()
    served.content.image('app', '1', [BASE])
    old = await pull(images, served, 'app:1')
    served.content.image('app', '1', [BASE, OWN])
    new = await pull(images, served, 'app:1')
    assert images.find(parse_reference(f'{served.address}/app:1')) == new
    assert images.find(parse_reference(old.id)).layers == old.layers


async def test_a_layer_is_removed_with_the_last_image_of_any_node_that_uses_it(open_images, served):
    served.content.image('small', '1', [BASE])
    served.content.image('app', '1', [BASE, OWN])
    a = await open_images('a')
    b = await open_images('b')
    for images, name in ((a, 'app:1'), (a, 'small:1'), (b, 'small:1')):
        await pull(images, served, name)
    app, small = (
        next(i for i in a.records.all() if f'{served.address}/{name}:1' in i.tags) for name in ('app', 'small')
    )
    assert 200_000 < await a.remove(app.id) < 300_000
    assert await a.remove(small.id) == 0, 'the other node has it, too'
    assert b.find(parse_reference(f'{served.address}/small:1')) is not None
    assert await b.remove(small.id) > 300_000


async def test_a_stand_in_may_run_only_if_the_node_never_had_the_real_image(open_images, served):
    served.content.image('library/nginx', '1', [BASE])
    mirror = await open_images(hosts=Hosts.of({'docker.io': f'http://{served.address}'}, []))
    away = Hosts.of({'ghcr.io': 'http://127.0.0.1:9'}, ['127.0.0.1:9'])
    silent = await open_images(hosts=away)
    assert await mirror.why_not(parse_reference('nginx')) == ''
    assert 'registry 127.0.0.1:9 cannot be reached' in await silent.why_not(parse_reference('127.0.0.1:9/x'))
    silent.refusal = ImageRefusal(RefusalCause.NO_OWN_ROOT, 'no')
    assert await silent.why_not(parse_reference('nginx')) == 'a container cannot have its own root: no'
    await mirror.pull(parse_reference('nginx:1'), Keyring(), Progress())
    assert await silent.why_not(parse_reference('nginx:2')) == ''


async def test_a_pull_without_user_namespaces_fails_with_a_clear_error(open_images, served, monkeypatch):
    monkeypatch.setattr('knode.node.linux.userns.best_user_id_mode', lambda: None)
    images = await open_images()
    with pytest.raises(ImageError, match=r'the kernel gives user \d+ no user namespace'):
        await pull(images, served, 'app:1')


PULLING = """
import asyncio, sys
from pathlib import Path
from tests.support.registry.node import Node
async def main():
    async with Node(Path(sys.argv[1])) as node:
        print('pulling', flush=True)
        await node.pull(sys.argv[2])
asyncio.run(main())
"""


async def test_an_agent_that_is_killed_at_any_moment_leaves_no_part_of_a_layer(tmp_path, served):
    chance = random.Random(7)
    killed = 0
    for turn in range(5):
        layers = [[Entry(f'{n}/{m}', os.urandom(20_000)) for m in range(100)] for n in range(4)]
        served.content.image('app', str(turn), layers)
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            *('-c', PULLING),
            str(tmp_path),
            f'{served.address}/app:{turn}',
            stdout=subprocess.PIPE,
            cwd=ROOT,
            env={**os.environ, 'STORE': str(tmp_path)},
        )
        assert await process.stdout.readline() == b'pulling\n'
        try:
            async with asyncio.timeout(turn * chance.uniform(0.03, 0.1)):
                assert await process.wait() == 0
        except TimeoutError:
            process.kill()
            await process.wait()
            killed += 1
        for place in tmp_path.glob('layers-*/*'):
            assert (place / 'layer.json').exists()
            assert len([p for p in (place / 'fs').rglob('*') if p.is_file()]) == 100
    assert killed
    async with Node(tmp_path) as node:
        found = node.files(await node.pull(f'{served.address}/app:{turn}'))
        assert {n: Path(p).read_bytes() for n, p in found.items()} == {e.name: e.data for part in layers for e in part}
        assert list((tmp_path / 'drafts' / 'node-1').iterdir()) == []
    unpackers = [p.info for p in psutil.process_iter(['cmdline', 'environ']) if p.info['cmdline'] == [*COMMAND]]
    assert not [p for p in unpackers if (p['environ'] or {}).get('STORE') == str(tmp_path)]


@pytest.mark.needs('mount')
def test_a_pull_onto_a_full_disk_fails_frees_its_space_and_works_later(tmp_path):
    script = 'mount -t tmpfs -o size=2m none "$1" && exec "$0" -m tests.support.registry.full_disk "$1"'
    argv = ['unshare', '--map-root-user', '--mount', 'sh', '-c', script, sys.executable, tmp_path]
    output = subprocess.check_output(argv, cwd=ROOT, text=True, timeout=100)
    outcomes = [line for line in output.splitlines() if 'layer unpacked' not in line]
    assert outcomes == ['No space left on device', 'No space left on device', 'pulled']


@pytest.mark.parametrize('status', [401, 404, 429])
async def test_no_stand_in_runs_after_a_refusal_even_if_the_registry_then_goes_away(open_images, status):
    images = await open_images()
    with RegistryServer() as registry:
        registry.manners.answers = [(status, {'Retry-After': '3600'})]
        with pytest.raises(ImageError):
            await pull(images, registry, 'app:1')
    assert await images.why_not(parse_reference(f'{registry.address}/app:1')) == ''
    assert 'cannot be reached' in await images.why_not(parse_reference(f'{registry.address}/other:1'))


async def test_collection_spares_used_and_loaded_images_after_a_moved_tag_and_a_restart(open_images, served, tmp_path):
    images = await open_images()
    pulled = {}
    for name, tag in (('running', '1'), ('newer', '1'), ('loaded', '2')):
        served.content.image('app', tag, [[Entry(name)]])
        pulled[name] = await pull(images, served, f'app:{tag}')
    images.records.put(replace(images.records.all()[-1], loaded=True), (), '')
    store = ImageStore(Env.real(), tmp_path / 'own', registry=await open_images())
    in_use = None
    collector = ImageCollector(
        Env.real(), store, GcPolicy(85, 80, 0), in_use=lambda: in_use, metrics=KubeletMetrics(), warn=print
    )
    assert await collector.free() == 0, 'the pods are not recovered yet'
    in_use = {pulled['running'].id}
    assert await collector.free() > 0
    assert [name for name, image in pulled.items() if os.path.exists(image.layers[0])] == ['running', 'loaded']


@pytest.mark.parametrize('remover', ['the same node', 'another node'])
async def test_layers_stay_while_a_pull_builds_on_them(open_images, served, remover):
    a = await open_images('a')
    b = a if remover == 'the same node' else await open_images('b')
    served.content.image('small', '1', [BASE])
    served.content.image('app', '1', [BASE, OWN], packing='')
    await pull(b, served, 'small:1')
    meeting = threading.Barrier(2, timeout=60)
    served.serving_blob = lambda digest: digest == digest_of(tar(OWN)) and (meeting.wait(), meeting.wait())
    pulling = asyncio.create_task(pull(a, served, 'app:1'))
    await asyncio.to_thread(meeting.wait)
    (a.records.directory / '.half-written.json.1.tmp').touch()
    assert await b.remove(b.records.all()[0].id) == 0
    await asyncio.to_thread(meeting.wait)
    assert [os.listdir(layer) for layer in (await pulling).layers] == [['own'], ['base']]


async def test_docker_logins_come_from_the_file_and_from_helpers(open_images, served, tmp_path, monkeypatch):
    served.content.image('app', '1', [BASE])
    served.manners.auth = 'token'
    served.manners.login = ('me', 'p')
    images = await open_images()
    host = served.address
    for name, user in (('password', 'me'), ('token', '<token>'), ('garbled', '"')):
        helper = tmp_path / f'docker-credential-{name}'
        answer = f'{{"Username": "{user}", "Secret": "p"}}'
        helper.write_text(f"#!/bin/sh\n[ $1-$(cat) = get-{host} ] && echo '{answer}'")
        helper.chmod(0o755)
    monkeypatch.setenv('PATH', str(tmp_path), prepend=':')
    with pytest.raises(ImageError, match='access denied'):
        await pull(images, served, 'app:1')
    for config in (
        {'auths': {host: {'username': 'me', 'password': 'p'}}, 'credsStore': 'missing'},
        {'auths': {host: {'identitytoken': 'p'}}, 'credsStore': 'garbled'},
        {'auths': {host: {}}, 'credsStore': 'password'},
        {'credHelpers': {host: 'token'}, 'credsStore': 'garbled'},
    ):
        (tmp_path / 'config.json').write_text(json.dumps(config))
        assert (await pull(images, served, 'app:1')).layers, config
    assert {headers['Accept-Encoding'] for _, headers in served.requests} == {'identity'}


async def test_a_runtime_that_cannot_change_the_root_pulls_nothing(tmp_path, served):
    images = RegistryImages(Env.real(), ImageSettings(tmp_path, 'a', 'amd64', Hosts(), tmp_path))
    await ImageStore(Env.real(), tmp_path / 'own', registry=images).prepare('Invalid argument')
    with pytest.raises(ImageError, match='a container cannot have its own root: Invalid argument'):
        await pull(images, served, 'app:1')


WITHOUT_ATTRIBUTES = """
import os, sys, tempfile
from knode.images.layers import errors, operations, scratch
from knode.node.linux import kernel
tempfile.tempdir, scratch.ON_DISK = sys.argv[1:]
kernel.mount('ramfs', tempfile.tempdir, 'ramfs')
print(scratch.temporary_directory().parent, os.listdir(tempfile.tempdir), flush=True)
try:
    operations.probe(tempfile.tempdir)
except errors.LayerError as e:
    print(e)
"""


def test_a_file_system_without_extended_attributes_is_refused_and_temporary_clusters_avoid_it(tmp_path):
    unfit = tmp_path / 'unfit'
    unfit.mkdir()
    argv = ['unshare', '--map-root-user', '--mount', sys.executable, '-c', WITHOUT_ATTRIBUTES, unfit, tmp_path]
    chosen, probed = subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()
    assert chosen == f'{tmp_path} []'
    assert probed == 'its file system has no extended attributes'


async def test_an_image_is_private_until_a_pull_needs_no_login_of_a_pod(open_images, served):
    served.content.image('app', '1', [[Entry('a')]])
    served.content.image('old', '1', [[Entry('b')]])
    served.manners.login = ('me', 'pw')
    served.manners.auth = 'basic'
    images = await open_images()
    app = parse_reference(f'{served.address}/app:1')
    old = parse_reference(f'{served.address}/old:1')

    async def marks(reference, *marks):
        keyring = Keyring(((served.address, Login('me', 'pw', marks)),))
        return (await images.pull(reference, keyring, Progress())).logins

    assert (await marks(app, 'a'), await marks(app, 'b')) == (('a',), ('a', 'b'))
    assert (await open_images()).find(app).logins == ('a', 'b')
    assert (await marks(app), await marks(app, 'c')) == ((), ())
    assert (await marks(old), await marks(old, 'a')) == ((), ())
    assert not any(b'logins' in file.read_bytes() for file in images.records.directory.iterdir())  # as 0.2.0 wrote them
