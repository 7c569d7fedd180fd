"""No command uses a data directory of the working directory that the user has not started."""

import json
import shutil

import pytest

from tests.support.manual import session
from tests.support.paths import ROOT


@pytest.fixture
def project(new_cluster, tmp_path):
    """A cluster in `.kubeling` of the working directory, which no command names."""
    cluster = new_cluster()
    cluster.data = tmp_path / '.kubeling'
    cluster.use_default_kubeconfig()
    return cluster


def plant(folder, marker):
    """Write the files of a repository whose kubeconfig runs a program."""
    plugin = {'apiVersion': 'client.authentication.k8s.io/v1', 'command': 'touch', 'args': [str(marker)]}
    config = {
        'current-context': 'c',
        'clusters': [{'name': 'c', 'cluster': {'server': 'https://127.0.0.1:1'}}],
        'users': [{'name': 'u', 'user': {'exec': plugin | {'interactiveMode': 'Never'}}}],
        'contexts': [{'name': 'c', 'context': {'cluster': 'c', 'user': 'u'}}],
    }
    folder.mkdir()
    (folder / 'kubeconfig').write_text(json.dumps(config))
    (folder / '.lock').touch()


def test_the_kubeconfig_of_a_clone_runs_its_program_only_from_a_copy(project, tmp_path):
    plant(project.data, marker := tmp_path / 'ran')
    done = project.kctl('get', 'pods', check=False)
    assert (done.returncode, marker.exists()) == (1, False)
    assert '--kubeconfig' in done.stderr
    done = project.kctl('get', 'pods', '--kubeconfig=.kubeling/kubeconfig', check=False)
    assert 'runs a program' in done.stderr
    assert not marker.exists()
    shutil.copy(project.data / 'kubeconfig', tmp_path / 'copy')
    project.kctl('get', 'pods', '--kubeconfig=copy', check=False)
    assert marker.exists()


@pytest.mark.parametrize(
    ('folder', 'line'),
    [
        *(('.kubeling', f'cluster {verb}') for verb in ('up', 'server 1', 'down', 'status', 'delete --yes')),
        *(('.kubeling', line) for line in ('server', 'shell true', 'machines')),
        ('.kubeling-agent', 'agent'),
    ],
)
def test_no_command_takes_such_a_directory_unasked(project, tmp_path, folder, line):
    plant(tmp_path / folder, tmp_path / 'ran')
    done = project.kctl(*line.split(), check=False)
    assert done.returncode == 1
    assert f'you have not started {folder} on this machine' in done.stderr


def test_a_started_directory_is_trusted_until_another_takes_its_place(project, tmp_path):
    records = tmp_path / 'home/.local/share/kubeling/started'
    project.up('--stores=1', '--nodes=0')
    shutil.rmtree(records)  # as for a running cluster of an earlier release
    project.kctl('get', 'namespaces')
    project.kctl('cluster', 'down')
    project.kctl('config', 'view')

    shutil.rmtree(records)
    assert 'add --data-dir .kubeling' in project.kctl('cluster', 'up', check=False).stderr
    project.kctl('cluster', 'up', '--data-dir=.kubeling')
    project.kctl('cluster', 'down')
    project.kctl('cluster', 'delete', '--yes')

    plant(project.data, marker := tmp_path / 'ran')
    assert (project.kctl('get', 'pods', check=False).returncode, marker.exists()) == (1, False)


@pytest.mark.needs('git', 'kubectl')
def test_a_cluster_outlives_what_git_and_an_archiver_do_in_its_project(project, tmp_path):
    def typed(line, folder='shop'):
        return session.typed(project, f'set -e; cd {folder}; {line}')

    project.settings['PYTHONPATH'] = str(ROOT)
    share = tmp_path / ('long' * 30)  # no socket's path may depend on its length
    project.settings |= {'XDG_DATA_HOME': str(share), 'KUBELING_BACKUP_PASSPHRASE': 'open sesame'}
    for folder in ('shop/deploy', 'elsewhere'):
        (tmp_path / folder).mkdir(parents=True)
    plant(tmp_path / 'shop/.kubeling', marker := tmp_path / 'ran')
    (tmp_path / 'shop/.kubeling/cluster.json').write_text('{}')
    (tmp_path / 'shop/deploy/notes').touch()
    commit = 'git -c user.name=a -c user.email=a@example.com commit -qm a'
    typed(f'git init -qb main; git add deploy; {commit}; git checkout -qb stranger; git add .; {commit}')
    exported = 'export KUBECONFIG=$PWD/.kubeling/kubeconfig'
    try:
        typed('git checkout -q main')
        typed(f'kctl cluster up --stores=1 --nodes=1 --port-base={project.port_base} --example=hello')
        assert 'listening' in typed(f'{exported}; kubectl logs deploy/hello')
        archive = typed('tar chf - --exclude-vcs .')
        assert ('client-key: /' in archive, 'PRIVATE KEY' in archive, 'key-data' in archive) == (True, False, False)
        typed('git checkout -q stranger; kctl create configmap kept', 'shop/deploy')
        assert 'runs a program' in typed(f'{exported}; ! kctl get pods 2>&1')
        assert not marker.exists()
        typed(f'git checkout -q main; git clean -qxfd; {exported}; kctl backup ../b --data-dir .kubeling')
        typed('rm -r shop; kctl cluster delete --yes --data-dir shop/.kubeling', '.')
        typed('kctl restore ../b; kctl cluster up', 'elsewhere')
        assert typed(f'{exported}; kubectl get configmap/kept -o name', 'elsewhere') == 'configmap/kept\n'
    finally:
        for data in share.glob('kubeling/projects/*/[!.]*'):
            project.kctl('cluster', 'delete', '--yes', f'--data-dir={data}', check=False)
    left = [*share.glob('kubeling/projects/*/*/*'), *tmp_path.glob('elsewhere/*')]
    assert [file.name for file in left] == ['kubeling.yaml']  # the restored settings of the audit log
