"""Registries and nodes as containers, the refusals, and `kctl kind env`."""

import json
import shlex
import shutil

import pytest

from kubeling.cluster.compat.docker import registries
from kubeling.cluster.compat.kind import images
from kubeling.cluster.container.engine import Engine
from tests.support.kubeling.kind import ENV
from tests.support.ports import free_port

HOSTS_FILE = '/etc/containerd/certs.d/localhost:5001/hosts.toml'
HOSTS = '[host."http://store:5000"]\n'


def test_a_registry_keeps_its_images_over_a_stop_and_ends_with_its_removal(docker):
    port = free_port()
    run = f'run -d --restart=always -p 127.0.0.1:{port}:5000 --name store registry:2'
    state = "inspect -f='{{.State.Running}} {{json .NetworkSettings.Networks.kind}}' store"
    name = f'localhost:{port}/app:1'
    assert 'No such object: store' in docker(state, 1).err
    container_id = docker(run).out
    assert docker(state).out == 'true null\n'
    assert docker('ps -q -f name=^/store$').out == f'{container_id[:12]}\n'
    assert 'is already in use' in docker(run, 125).err
    assert 'Address already in use' in docker(run.replace('store', 'second'), 125).err
    docker(f'tag app:1 {name}')
    digest = docker(f'push {name}', verb='image').out.split()[2]
    assert docker('inspect -f {{.RepoDigests}} app:1').out == f'[localhost:{port}/app@{digest}]\n'
    assert 'stop it first' in docker('rm store', 1).err
    docker(f'stop {container_id}')
    assert docker(state).out == 'false null\n'
    docker(run)
    assert digest in docker(f'pull store:{port}/app:1').out
    docker('network connect kind store')
    assert docker("network inspect kind -f '{{range .Containers}}{{.Name}}{{end}}'").out == 'store\n'
    [registry] = registries.every(ENV)
    docker('rm -f store')
    assert not registry.is_connected
    assert not registry.folder.exists()
    docker(f'pull {name}', 1)


def test_nodes_are_listed_with_the_labels_of_kind(docker):
    assert docker('ps -q').out == ''
    labels = '-f label=io.x-k8s.kind.cluster -f label=io.x-k8s.kind.role=worker'
    assert docker(f'container ls -a {labels} --format {{{{.Names}}}}').out == 'one-worker\n'
    [network] = json.loads(docker('inspect kind').out)
    assert network['IPAM']['Config'] == [{'Subnet': '127.192.0.0/16', 'Gateway': '127.128.0.1'}]


@pytest.mark.parametrize(
    ('command', 'stdin'),
    [
        (f'cp /dev/stdin {HOSTS_FILE}', HOSTS),
        (f'tee {HOSTS_FILE}', HOSTS),
        (f"sh -c 'cat >{HOSTS_FILE}'", HOSTS),
        (f"bash -c 'cat > {HOSTS_FILE} <<END\n{HOSTS}END\n'", ''),
    ],
)
def test_a_hosts_file_is_written_for_one_node_and_a_broken_one_does_not_replace_it(docker, command, stdin):
    docker(f'exec -i one-worker {command}', stdin=stdin)
    assert 'is not valid' in docker(f'exec -i one-worker tee {HOSTS_FILE}', 1, stdin='host = 1').err
    assert docker(f'exec one-worker cat {HOSTS_FILE}').out == HOSTS
    docker(f'exec one-control-plane cat {HOSTS_FILE}', 1)


@pytest.mark.parametrize(
    ('line', 'code', 'named', 'advice'),
    [
        ('run --rm alpine ls', 125, 'docker run alpine', 'kubectl run'),
        ('run --entrypoint htpasswd registry:2', 125, '--entrypoint', 'kubectl run'),
        ('run -d -p 1:5000 -e REGISTRY_AUTH=x registry', 125, 'REGISTRY_AUTH', 'kubectl run'),
        ('run -d -p 5001:5001 registry', 125, '-p 5001:5001', '5001:5000'),
        ('run -d -p 1:5000 --name ../up registry', 125, '../up', 'is allowed'),
        ('buildx bake', 1, 'docker buildx bake', 'docker buildx build'),
        ('network create other', 1, 'docker network create', 'only the network kind'),
        ('stop one-worker', 1, 'one-worker', 'kubectl drain'),
        ('exec one-worker sysctl -w a=1', 1, 'sysctl -w a=1', 'kubectl debug'),
        ('exec one-worker sh -c "crictl images | wc"', 1, 'crictl images | wc', 'kubectl debug'),
        ('exec -i one-worker tee /etc/containerd/certs.d/../hosts.toml', 1, 'tee', 'kubectl debug'),
        ('exec one-worker ctr images import -', 1, 'standard input', 'exec -i'),
        ('images --tree', 125, '--tree', 'docker images --help'),
    ],
)
def test_anything_else_is_refused_by_name_with_advice(docker, line, code, named, advice):
    error = docker(line, code).err
    assert named in error
    assert advice in error


def test_the_versions_have_the_forms_that_scripts_parse(docker):
    assert docker('--version').out.startswith(f'Docker version {docker("version -f {{.Client.Version}}").out.strip()},')
    assert ' API version:  1.' in docker('version').out
    assert docker('info --format {{.OSType}}').out == 'linux\n'


def test_the_usual_questions_about_the_engine_are_answered(docker):
    assert docker('system info -f {{.CgroupVersion}}').out in {'1\n', '2\n'}
    assert docker('info -f "{{json .SecurityOptions}}"').out.startswith('["name=seccomp,')
    assert docker('context show').out == docker('context ls -q').out == 'default\n'
    assert 'no socket' in docker('context inspect', 1).err


@pytest.mark.parametrize(('code', 'flag', 'stays'), [(0, '', True), (1, '', False), (0, '--shadow-docker', False)])
def test_the_environment_leaves_a_working_docker_in_place(kind, tmp_path, monkeypatch, *, code, flag, stays):
    real = tmp_path / 'docker'
    real.write_text(f'#!/bin/sh\nexit {code}')
    real.chmod(0o755)
    monkeypatch.setenv('PATH', str(tmp_path))
    printed = kind(f'env {flag}').out
    monkeypatch.setenv(*shlex.split(printed)[1].split('=', 1))
    assert shutil.which('kind')
    assert (shutil.which('docker') == str(real)) is stays, printed
    assert Engine('docker').path == str(real)
    assert images.engine_with('app:1') == ('docker' if stays else None)
    assert kind(f'env {flag}').out == printed
