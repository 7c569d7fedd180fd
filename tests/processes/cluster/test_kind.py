"""The commands of docs/test/from-kind.md, typed as the page shows them."""

import re
import shlex

import pytest

from tests.support.manual.pages import DOCS, blocks
from tests.support.manual.shell import replay
from tests.support.ports import free_port
from tests.support.registry.archives import docker_save
from tests.support.registry.content import Entry, tar

pytestmark = pytest.mark.needs('userns', 'curl')
ENGINES = {'docker': 'exit 1', 'podman': 'case "$*" in "save -o"*) cp own.tar "$3";; *) test "$3" = own:1;; esac'}
"""A Docker without a daemon, and a Podman that has one image."""


def test_the_page_prints_what_it_shows(new_cluster, tmp_path):
    shell = new_cluster()
    page = (DOCS / 'test/from-kind.md').read_text().replace('8080', str(free_port()))
    shell.use_default_kubeconfig()
    [config] = blocks(page, 'yaml')
    (tmp_path / 'kind.yaml').write_text(f'{config}networking: {{apiServerPort: {shell.port_base + 3}}}')
    for folder in ('app', 'bin'):
        (tmp_path / folder).mkdir()
    (tmp_path / 'app/Dockerfile').write_text('FROM scratch\nCOPY Dockerfile /')
    (tmp_path / 'own.tar').write_bytes(tar(docker_save(['localhost/own:1'], [[Entry('a')]])))
    for engine, script in ENGINES.items():
        (tmp_path / 'bin' / engine).write_text(f'#!/bin/sh\n{script}')
        (tmp_path / 'bin' / engine).chmod(0o755)

    def typed(command: str) -> str:
        return shell.run('bash', '-c', f'cd {shlex.quote(str(tmp_path))}\nPATH=bin:$PATH\n{command}').stdout

    typed('kctl kind install bin')
    before, delete, after = page.partition('\n$ kind delete')
    try:
        replay(before + '\n', typed)
        [taint] = shell.get('node', 'kind-control-plane')['spec']['taints']
        assert taint == {'key': 'node-role.kubernetes.io/control-plane', 'effect': 'NoSchedule'}
        assert list(tmp_path.glob('logs/kind-worker/pods/default_web-*/nginx/0.log'))
        assert 'already exist for a cluster' in shell.kctl('kind', 'create', 'cluster', check=False).stderr
        loaded = typed('kind load docker-image own:1 no:1 --nodes=kind-worker 2>&1 || echo failed')
        assert re.fullmatch(r'kind-worker: loaded docker.io/library/own:1 .*\n.*"no:1" not present.*\nfailed\n', loaded)
    finally:
        replay(delete + after, typed)
    assert not list((tmp_path / 'home/.local/share/kubeling/kind').rglob('kind*'))
    assert 'kind-kind' not in (tmp_path / 'home/.kube/config').read_text()
