"""Which programs envtest gets, and how its `kube-apiserver` starts and ends."""

import re
from pathlib import Path

import pytest

from kapi import app
from kcore.env import Env
from kubeling.cluster.compat.envtest import apiserver, assets, etcd
from kubeling.cluster.compat.envtest.controllers import Controllers
from kubeling.cluster.compat.flags import Flags, run

REQUIRED = ['--secure-port=1', '--etcd-servers=http://127.0.0.1:2', '--client-ca-file=ca']


def kubectl_written_to(folder: Path) -> str:
    return Path(assets.write(folder, '1.35', '', Env.real())['TEST_ASSET_KUBECTL']).read_text()


def test_the_kubectl_of_the_user_is_preferred(tmp_path, monkeypatch):
    (tmp_path / 'kubectl').touch(0o755)
    monkeypatch.setenv('PATH', str(tmp_path))
    assert f'exec {tmp_path}/kubectl "$@"' in kubectl_written_to(tmp_path / 'assets')


def test_kctl_stands_in_for_kubectl_even_if_its_script_is_on_the_path(tmp_path, monkeypatch):
    monkeypatch.setenv('PATH', str(tmp_path))
    script = kubectl_written_to(tmp_path)
    assert ' -m kctl "$@"' in script
    assert kubectl_written_to(tmp_path) == script


def test_an_audit_policy_is_applied_if_there_is_a_log():
    flags = Flags([*REQUIRED, '--audit-log-path=-', '--audit-policy-file=policy'])
    assert apiserver.settings(flags, Path(), pytest.fail).audit_policy_file == Path('policy')


def test_the_server_refuses_an_unknown_switch(capsys):
    assert run('kube-apiserver', apiserver.main, ['--with=nodes']) == 2
    assert "--with takes gc, controllers, pods, not 'nodes'" in capsys.readouterr().err


@pytest.fixture
def controllers(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path('ca').touch()
    Path('apiserver.crt').touch()
    config = apiserver.settings(Flags(REQUIRED), tmp_path, pytest.fail)
    return Controllers('gc', config, tmp_path / 'own', Env.real())


def test_a_deleted_namespace_is_emptied_without_the_delay_that_gomega_would_not_wait_for(controllers):
    assert controllers._manager.namespace_deletion_delay_s == 0


def test_the_variable_of_the_pace_reaches_the_server_and_the_controllers(request, monkeypatch):
    monkeypatch.setenv('KUBELING_PACE', 'kubernetes')
    paced = request.getfixturevalue('controllers')
    assert paced.api.pace == paced._manager.pace == 'kubernetes'
    assert paced._manager.namespace_deletion_delay_s == 5


async def test_the_failure_of_the_server_is_not_lost_beside_controllers(controllers, monkeypatch):
    async def fail(*_):
        raise OSError('the port is taken')

    monkeypatch.setattr(app, 'run', fail)
    with pytest.raises(OSError, match='the port is taken'):
        await controllers.run_with_server(controllers.api, Env.real(), pytest.fail)


def test_the_programs_tell_their_versions(capsys):
    assert run('kube-apiserver', apiserver.main, ['--kubernetes-version=1.34', '--with=gc', '--version']) == 0
    assert run('etcd', etcd.main, ['--version']) == 0
    assert re.match(r'Kubernetes v1\.34\.\d+\netcd Version: 3\.', capsys.readouterr().out)
