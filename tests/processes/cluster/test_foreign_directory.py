"""No command uses a data directory of the working directory that the user has not started."""

import json
import shutil

import pytest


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


def test_the_kubeconfig_of_a_clone_runs_its_program_only_if_it_is_named(project, tmp_path):
    plant(project.data, marker := tmp_path / 'ran')
    done = project.kctl('get', 'pods', check=False)
    assert (done.returncode, marker.exists()) == (1, False)
    assert '--kubeconfig' in done.stderr
    project.kctl('get', 'pods', '--kubeconfig=.kubeling/kubeconfig', check=False)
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
    project.kctl('cluster', 'up', '--stores=1', '--nodes=0', f'--port-base={project.port_base}')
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
