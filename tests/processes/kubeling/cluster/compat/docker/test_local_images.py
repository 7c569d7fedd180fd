"""The verbs for local images, which need no cluster."""

import json
import os
import shutil

import pytest

from kubeling.cluster.compat.kind import clusters
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.kind import ENV
from tests.support.registry.content import Entry
from tests.support.registry.server import RegistryServer

NAMES = "images --format '{{.Repository}}:{{.Tag}}'"
AWAY = '127.0.0.1:1'
"""A registry that only a mirror can replace."""


@pytest.fixture
def server():
    with RegistryServer() as server:
        server.content.image('lib', '1', [[Entry('pulled')]])
        yield server


@pytest.fixture
def dockerfile(tmp_path, monkeypatch):
    monkeypatch.setenv('KUBELING_BUILD_IDS', 'traced')
    (tmp_path / 'src').mkdir()
    return (tmp_path / 'src/Dockerfile').write_text


@pytest.mark.parametrize('verb', ['docker', 'image'])
def test_an_image_is_built_tagged_inspected_and_saved_before_there_is_a_cluster(docker, dockerfile, monkeypatch, verb):
    monkeypatch.setenv('KUBECONFIG', 'not-yet')
    dockerfile('FROM app:1\nUSER 7')
    image_id = docker('build -q src -t own:1', verb=verb).out.strip()
    docker(f'tag {image_id[7:19]} own:2', verb=verb)
    [found] = json.loads(docker('inspect own:2', verb=verb).out)
    assert (found['Id'], found['RepoTags'], found['Config']['User']) == (image_id, ['own:1', 'own:2'], '7')
    docker('save own app:1 -o all.tar', verb=verb)
    docker('image prune -af')
    assert docker(NAMES).out == ''
    docker('image load --input all.tar')
    assert sorted(docker(NAMES).out.split()) == ['app:1', 'own:1', 'own:2']
    assert docker('inspect -f {{.Id}} own:1', verb=verb).out == f'{image_id}\n'


@pytest.mark.parametrize('output', ['--load', '--output=type=docker', ''])
def test_buildx_leaves_the_cluster_alone_and_takes_any_builder(docker, kind, dockerfile, monkeypatch, output):
    kind('export kubeconfig -n one')
    monkeypatch.setenv('DOCKER_DEFAULT_PLATFORM', 'linux/s390x')
    dockerfile('FROM scratch\nUSER 7')
    assert docker('buildx create --driver-opt network=host --name mine --use').out == 'mine\n'
    assert 'Status: running' in docker('buildx inspect mine --bootstrap').out
    docker(f'buildx build --builder mine --provenance=false {output} -t own src')
    docker('buildx rm mine')
    assert docker('image inspect own --format {{.Architecture}}').out == 's390x\n'
    assert 'is for linux/s390x' in docker('save --platform linux/arm64 -o no.tar own', 1).err
    assert not os.path.exists('no.tar')


def test_an_image_without_a_name_is_listed_until_it_is_pruned(docker, dockerfile):
    dockerfile('FROM scratch\nUSER 7')
    image_id = docker('build -q src').out
    assert docker('images -q --no-trunc -f dangling=true').out == image_id
    assert docker('image prune -f').out == f'Deleted: {image_id}'
    assert docker(NAMES).out == 'app:1\n'


def test_images_are_selected_by_name_and_label_and_removed_with_their_last_name(docker):
    docker('tag app:1 team/app:2')
    assert docker(f"{NAMES} '*pp' -f label=tier=web").out == 'app:1\n'
    assert docker('images -q -f label=tier=db').out == ''
    assert 'must be forced' in docker(f'rmi {docker("images -q app:1").out}', 1).err
    assert docker('rmi app:1').out == 'Untagged: app:1\n'
    assert docker('rmi -f app:1 team/app:2').out.startswith('Untagged: team/app:2\nDeleted: sha256:')
    assert docker('image inspect app:1', 1) == ('[]\n', 'Error: No such image: app:1\n')


def test_a_pinned_image_is_pulled_from_the_users_mirror_and_gets_a_plain_name(docker, server, tmp_path):
    (tmp_path / '.config/kubeling').mkdir(parents=True)
    (tmp_path / '.config/kubeling/kubeling.yaml').write_text(f'registry-mirror: {AWAY}=http://{server.address}')
    assert json.loads(docker(f'manifest inspect {AWAY}/lib:1').out)['schemaVersion'] == 2
    assert 'no such manifest' in docker(f'manifest inspect {AWAY}/lib:2', 1).err
    digest = docker(f'pull {AWAY}/lib:1').out.split()[1]
    assert 'Image is up to date' in docker(f'pull {AWAY}/lib:1').out
    docker(f'rmi {AWAY}/lib@{digest}')
    docker(f'pull {AWAY}/lib:1@{digest}')
    docker(f'tag {AWAY}/lib:1@{digest} lib:1')
    assert docker('inspect -f {{.RepoTags}}{{.RepoDigests}} lib:1').out == f'[lib:1][{AWAY}/lib@{digest}]\n'


def test_a_build_takes_its_base_from_the_mirror_of_the_current_cluster(docker, dockerfile, server, monkeypatch):
    layout = clusters.find('one', ENV)
    layout.changed(override(registry_mirrors=(f'{AWAY}=http://{server.address}',))).save(ENV)
    (layout.data / 'pki').mkdir()
    (layout.data / 'pki/ca.crt').write_text('ca')
    dockerfile(f'FROM {AWAY}/lib:1')
    assert 'cannot be pulled' in docker('build --no-load src', 1, verb='image').err
    monkeypatch.setenv('KUBECONFIG', str(layout.kubeconfig))
    docker('build --no-load src', verb='image')


@pytest.mark.parametrize('scheme', ['basic', 'token'])
def test_a_login_is_checked_before_it_is_stored_and_serves_until_the_logout(docker, server, tmp_path, scheme):
    server.manners.auth = scheme
    server.manners.login = 'me', 'right'
    config = tmp_path / '.docker/config.json'
    assert 'failed' in docker(f'login -u me -p wrong {server.address}', 1, verb='image').err
    assert not config.exists()
    docker(f'login -u me --password-stdin http://{server.address}/v2/', stdin='right\n', verb='image')
    assert config.stat().st_mode & 0o777 == 0o600
    docker(f'pull {server.address}/lib:1')
    docker(f'logout {server.address}')
    docker(f'pull {server.address}/lib:1', 1)


def test_a_login_goes_to_the_credential_helper_and_the_other_settings_stay(docker, server, tmp_path, monkeypatch):
    (tmp_path / 'docker-credential-own').write_text(f'#!/bin/sh\ncat > {tmp_path}/$1')
    (tmp_path / 'docker-credential-own').chmod(0o755)
    (tmp_path / 'config.json').write_text('{"credsStore": "own", "auths": {"other": {}}}')
    monkeypatch.setenv('PATH', str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv('DOCKER_CONFIG', str(tmp_path))
    docker(f'login -u me -p word {server.address}')
    assert json.loads((tmp_path / 'store').read_text()) == {
        'ServerURL': server.address,
        'Username': 'me',
        'Secret': 'word',
    }
    config = json.loads((tmp_path / 'config.json').read_text())
    assert config == {'credsStore': 'own', 'auths': {'other': {}, server.address: {}}}


def test_an_image_of_a_release_that_listed_no_names_is_found_by_its_name(docker, tmp_path):
    shutil.rmtree(tmp_path / '.cache/kubeling/build/v1/names')
    assert docker('inspect -f {{.RepoTags}} app:1').out == '[app:1]\n'
    docker('save app:1 -o old.tar')
