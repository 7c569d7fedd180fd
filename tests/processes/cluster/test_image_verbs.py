"""`kctl image` on a cluster of two nodes that share a store, with a mirror on loopback."""

import gzip
import json
import subprocess
import sys

import pytest

from kctl.main import main
from tests.support.registry.archives import docker_save
from tests.support.registry.content import Entry, tar
from tests.support.registry.recipes import shell
from tests.support.registry.server import RegistryServer

pytestmark = pytest.mark.needs('userns')
MIRRORED = '127.0.0.1:9'


def test_images_are_loaded_run_listed_pulled_and_removed(new_cluster, tmp_path, capsys, monkeypatch):
    cluster = new_cluster()
    [base] = shell()[0]
    monkeypatch.setenv('KUBECONFIG', str(cluster.data / 'kubeconfig'))

    def kctl(*argv, code=0):
        actual = main(list(map(str, argv)))
        output = ''.join(capsys.readouterr())
        assert actual == code, output
        return output

    def listed():
        items = json.loads(kctl('image', 'ls', '-o', 'json'))['items']
        return {item['name'].rpartition('/')[2]: (item['inUse'], len(item['nodes'])) for item in items}

    def saved(word, *names):
        return docker_save(names, [base, [Entry('word', word)]], Cmd=['/bin/sleep', '999'])

    with RegistryServer() as mirror:
        mirror.content.image('tool', '1', [[Entry('a')]])
        cluster.up('--stores=1', '--image-sources=registry', f'--registry-mirror={MIRRORED}=http://{mirror.address}')
        assert main(['image', 'pull', f'{MIRRORED}/tool:1', '--node=node-2']) == 0
        assert capsys.readouterr().out == f'node-2: pulled {MIRRORED}/tool:1\n'  # a slow pull has progress on stderr
        assert 'not found' in kctl('image', 'pull', f'{MIRRORED}/tool:2', code=1)

    app = f'{MIRRORED}/app:1'
    archive = tmp_path / 'app.tar'
    archive.write_bytes(tar(saved(b'first')))
    assert 'give it one with --name' in kctl('image', 'load', archive, code=1)
    output = kctl('image', 'load', archive, '--name', app)
    assert f'node-1: loaded {app} (2 of 2 layers sent)' in output
    assert f'node-2: loaded {app} (0 of 2 layers sent)' in output
    containers = [{'name': p.lower(), 'image': app, 'imagePullPolicy': p} for p in ('Never', 'IfNotPresent')]
    spec = {'nodeName': 'node-2', 'containers': containers, 'terminationGracePeriodSeconds': 0}
    pod = {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': 'p'}, 'spec': spec}
    (tmp_path / 'pod.json').write_text(json.dumps(pod))
    kctl('create', '-f', tmp_path / 'pod.json')
    kctl('wait', 'pod/p', '--for=condition=Ready')
    assert 'is in use' in kctl('image', 'rm', app, code=1)
    assert listed() == {'app:1': (True, 2), 'tool:1': (False, 1)}

    second = gzip.compress(tar(saved(b'second', app, 'alias:1')), 1)
    subprocess.run(
        [sys.executable, '-m', 'kctl', 'image', 'load'], input=second, env=cluster.environment, check=True, timeout=60
    )
    assert 'node-1: untagged alias:1' in kctl('image', 'rm', 'alias:1')
    kctl('image', 'rm', app, f'{MIRRORED}/tool:1')
    assert 'not found' in kctl('image', 'rm', app, code=1)
    archive.write_bytes(tar([*saved(b'third', app), Entry('1/layer.tar', tar([Entry('forged')]))]))
    assert 'the unpacked layer is sha256:' in kctl('image', 'load', archive, '--node=node-1', code=1)
    assert listed() == {'<none>': (True, 2)}
    assert 'is in use' in kctl('image', 'rm', kctl('image', 'ls').splitlines()[1].split()[1], code=1)
    assert cluster.kctl('exec', 'p', '-c', 'never', '--', 'cat', '/word').stdout == 'first'

    monkeypatch.setenv('XDG_CACHE_HOME', str(tmp_path / 'cache'))
    (tmp_path / 'Dockerfile').write_text('FROM scratch\nCOPY pod.json /\n')
    kctl('image', 'build', '--no-load', '-t', 'built:1', '-t', 'built:2', tmp_path)
    kctl('image', 'load', 'built:1', 'built:2')
    kctl('image', 'load', 'built:1', '--name=other:1', '--node=node-2')
    assert listed() == {'<none>': (True, 2), 'built:1': (False, 2), 'built:2': (False, 2), 'other:1': (False, 1)}
    assert 'built:3 is no file and no local image' in kctl('image', 'load', 'built:3', code=1)
