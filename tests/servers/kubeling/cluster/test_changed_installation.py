"""What a cluster says when the installation from which it runs has gone."""

import os
import shutil
from unittest.mock import Mock

import pytest

from kapi.errors import to_status
from kcore import installation
from kcore.env import Env
from kubeling.cluster.directory import installations, supervisors
from kubeling.cluster.directory.processes import pid_file_content
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from tests.support.installations import installed
from tests.support.testing.objects import pod, pod_spec

ENV = Env.real()


@pytest.fixture
def venv(tmp_path, monkeypatch):
    monkeypatch.setattr(installation, 'LOADED', installed(tmp_path / 'venv'))
    return tmp_path / 'venv'


@pytest.fixture
def layout(tmp_path):
    (tmp_path / 'run').mkdir()
    return Layout(tmp_path)


@pytest.mark.parametrize(('name', 'remedy'), [('supervisor', 'cluster restart'), ('server-2', 'terminal of server-2')])
def test_a_running_cluster_without_its_files_asks_for_a_restart_until_it_stops(layout, venv, name, remedy):
    with supervisors.post(layout, name, ENV):
        installations.require_unchanged(layout, ENV)
        shutil.rmtree(venv)
        with pytest.raises(ClusterError, match=f'needs a restart.*{venv}.* is gone.*{remedy}'):
            installations.require_unchanged(layout, ENV)
    installations.require_unchanged(layout, ENV)


def test_a_pid_file_without_an_installation_raises_no_alarm(layout, venv):
    pid_file = layout.pid_file('supervisor')
    pid_file.write_bytes(pid_file_content(os.getpid(), pid_file))
    shutil.rmtree(venv)
    installations.require_unchanged(layout, ENV)
    assert list(supervisors.of(layout, ENV)) == ['supervisor']


def test_a_crash_of_the_api_server_names_the_restart_but_no_path(venv):
    assert 'restart' not in to_status(ImportError())['message']
    shutil.rmtree(venv)
    message = to_status(ImportError(str(venv)))['message']
    assert '`kctl cluster restart`' in message
    assert str(venv) not in message


async def test_a_container_that_fails_names_the_restart_only_once_the_files_are_gone(cluster, venv):
    async def fail(name):
        await cluster.apply(pod(name, pod_spec(restartPolicy='Never'), run_for='1s', exit_code=2))
        await cluster.eventually(f'pod/{name}', 'Failed')
        await cluster.caught_up()

    await fail('before')
    shutil.rmtree(venv)
    await fail('after')
    told = [e['involvedObject']['name'] for e in await cluster.list('events') if 'kctl cluster restart' in e['message']]
    assert told == ['after']


async def test_a_schema_that_cannot_be_loaded_is_an_error_in_plain_text_which_kubectl_shows(cluster, venv, monkeypatch):
    monkeypatch.setattr('kapi.server.openapiv2.content_type_for', Mock(side_effect=ImportError))
    shutil.rmtree(venv)
    async with await cluster.client.request('GET', '/openapi/v2') as response:
        assert (response.status, response.content_type) == (500, 'text/plain')
        assert '`kctl cluster restart`' in await response.text()
