"""Which kubeconfig a command takes."""

import json
from pathlib import Path

import pytest

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kctl.main import main
from kctl.verbs.lib.session import GlobalFlags, Session
from kubeling.cluster.directory import started, supervisors


def write_kubeconfig(file, server):
    file.parent.mkdir()
    entries = {
        'current-context': 'a',
        'contexts': [{'name': 'a', 'context': {'cluster': 'a'}}],
        'clusters': [{'name': 'a', 'cluster': {'server': server}}],
    }
    file.write_text(json.dumps(entries))


@pytest.mark.parametrize('is_also_at_home', [True, False])
def test_the_local_kubeconfig_is_named_if_kubectl_would_take_another(tmp_path, monkeypatch, capsys, is_also_at_home):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.delenv('KUBECONFIG', raising=False)
    write_kubeconfig(tmp_path / '.kubeling/kubeconfig', 'https://127.0.0.1:1')
    (tmp_path / '.kubeling' / started.LOCK_FILE).touch()
    started.add(tmp_path / '.kubeling', Env.real())
    if is_also_at_home:
        write_kubeconfig(tmp_path / '.kube/config', 'https://127.0.0.1:2')
    assert Session(GlobalFlags()).config.servers == ('https://127.0.0.1:1',)
    assert ('Using .kubeling/kubeconfig' in capsys.readouterr().err) == is_also_at_home


@pytest.fixture
def nowhere(tmp_path, monkeypatch):
    """A working directory below another, and no kubeconfig."""
    (tmp_path / 'below').mkdir()
    monkeypatch.chdir(tmp_path / 'below')
    monkeypatch.setenv('HOME', str(tmp_path))
    for name in ('KUBECONFIG', 'KUBERNETES_SERVICE_HOST'):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def test_a_foreign_kubeconfig_above_the_project_is_not_taken(nowhere, capsys):
    write_kubeconfig(nowhere / '.kubeling/kubeconfig', 'https://127.0.0.1:1')
    assert main(['get', 'pods']) == 1
    assert 'this project has no cluster' in capsys.readouterr().err


@pytest.mark.usefixtures('nowhere')
@pytest.mark.parametrize('line', ['create secret generic s --from-literal=a=b', 'create ns s', 'run s --image=a -n x'])
def test_a_dry_run_on_the_client_needs_no_kubeconfig(line, capsys):
    assert main([*line.split(), '--dry-run=client', '-o', 'jsonpath={.metadata.name}']) == 0
    assert capsys.readouterr().out == 's'


@pytest.mark.parametrize(('running', 'advice'), [(['server-1'], 'server 2'), (['server-3'], 'server 1')])
def test_one_of_three_terminals_asks_for_a_second(nowhere, monkeypatch, running, advice):
    monkeypatch.setattr(supervisors, 'data_of', lambda *_: nowhere / 'below/.kubeling')
    monkeypatch.setattr(supervisors, 'of', lambda *_: dict.fromkeys(running))
    write_kubeconfig(nowhere / '.kube/config', 'https://127.0.0.1:1')
    assert Session(GlobalFlags()).http.why_refused().endswith(f'cluster {advice}` in a second terminal.')


def test_a_stopped_cluster_is_named_with_the_command_that_starts_it(nowhere, monkeypatch):
    monkeypatch.setattr(supervisors, 'data_of', lambda *_: nowhere / 'below/.kubeling')
    monkeypatch.setattr(supervisors, 'of', lambda *_: {})
    write_kubeconfig(nowhere / '.kube/config', 'https://127.0.0.1:1')
    assert Session(GlobalFlags()).http.why_refused().endswith('cluster up` starts it.')


def test_a_local_kubeconfig_is_refused_until_the_user_has_started_its_cluster(nowhere, capsys):
    data = nowhere / 'below/.kubeling'
    write_kubeconfig(data / 'kubeconfig', 'https://127.0.0.1:1')
    write_kubeconfig(nowhere / '.kube/config', 'https://127.0.0.1:2')
    with pytest.raises(CommandError, match='you have not started the cluster of'):
        Session().kubeconfig_files()
    (data / started.LOCK_FILE).touch()
    started.add(data, Env.real())
    assert Session(is_quiet=True).kubeconfig_files() == [Path('.kubeling/kubeconfig')]
    assert capsys.readouterr().err == ''


@pytest.mark.parametrize(('chosen', 'taken'), [('.kubeling/kubeconfig', '.kubeling/kubeconfig'), ('', 'config')])
def test_the_kubeconfig_that_kubectl_would_take_too_is_not_named(nowhere, monkeypatch, capsys, *, chosen, taken):
    write_kubeconfig(nowhere / '.kube/config', 'https://127.0.0.1:2')
    monkeypatch.setenv('KUBECONFIG', chosen)
    [file] = Session().kubeconfig_files()
    assert file.match(taken)
    assert capsys.readouterr().err == ''
