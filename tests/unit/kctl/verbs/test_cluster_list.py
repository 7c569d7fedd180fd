"""What `kctl cluster list` and `down` say about the clusters of an imitated machine."""

import os
import re
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from kcore.env import Env, RealClock
from kctl.main import main
from kctl.verbs.lib.forwarding import CONTAINER_VARIABLE
from kubeling.cluster.container.record import Container
from kubeling.cluster.directory import known, supervisors
from kubeling.cluster.directory.claims import claim_of
from kubeling.cluster.settings.layout import CONTAINER_FILE, Layout

ENV = Env.real()
NOW = datetime(2026, 1, 1, tzinfo=UTC)


def process(pid, uid=None):
    uids = SimpleNamespace(real=os.getuid() if uid is None else uid)
    return SimpleNamespace(pid=pid, create_time=lambda: NOW.timestamp() - 90, uids=lambda: uids)


class Machine:
    """Has no real process and no engine. `stopped` gets the name of each cluster that is stopped."""

    def __init__(self, folder):
        self.folder = folder
        self.claimed = []
        self.unclaimed = {}
        self.containers = set()
        self.stopped = []

    def cluster(self, name):
        layout = Layout(self.folder / name)
        layout.data.mkdir()
        layout.save(ENV)
        known.add(layout.data, ENV)
        return layout.data

    def run(self, data, process, name='supervisor', *, deleted=False):
        self.claimed.append(supervisors.Running(name, process, data, deleted, claim_of(Layout(data))))

    def container(self, name, *, is_running):
        data = self.cluster(name)
        Container(data, 'podman', name, 'user', 'base', 'image').save(ENV)
        os.utime(data / CONTAINER_FILE, (0, NOW.timestamp() - 30))
        if is_running:
            self.containers.add(name)

    def supervisors_of(self, layout, env):
        claimed = {one.name: one.process for one in self.claimed if one.data == layout.data}
        return claimed | self.unclaimed.get(layout.data, {})

    def stop(self, layout, env, say):
        self.stopped.append(layout.data.name)
        return bool(self.supervisors_of(layout, env))


@pytest.fixture
def machine(tmp_path, monkeypatch):
    made = Machine(tmp_path.resolve())
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path))
    monkeypatch.setattr(RealClock, 'wall', lambda _: NOW)
    monkeypatch.setattr(supervisors, 'everywhere', lambda env: made.claimed)
    monkeypatch.setattr(supervisors, 'of', made.supervisors_of)
    monkeypatch.setattr('kubeling.cluster.lifecycle.down.down', made.stop)
    monkeypatch.setattr(Container, 'is_running', lambda self: self.name in made.containers)
    monkeypatch.setattr(Container, 'stop', lambda self, say: made.stopped.append(self.name) or self.is_running())
    return made


def test_the_running_clusters_come_first_wherever_they_run(machine, capsys):
    machine.cluster('a-stopped')
    machine.container('b-exited', is_running=False)
    (machine.cluster('c-damaged') / CONTAINER_FILE).write_text('{')
    machine.run(machine.cluster('d-whole'), process(11))
    machine.run(machine.cluster('e-terminal'), process(12), 'server-2')
    machine.run(machine.folder / 'f-gone', process(13), deleted=True)
    machine.unclaimed[machine.cluster('g-apart')] = {'supervisor': process(14)}
    machine.container('h-contained', is_running=True)
    (machine.cluster('i-emptied') / 'cluster.json').unlink()
    assert main(['cluster', 'list']) == 0
    out, err = capsys.readouterr()
    url = Layout(machine.folder).user_urls()[0]
    assert re.sub(' +', ' ', out.replace(f'{machine.folder}/', '')).splitlines() == [
        'NAME SERVER PID AGE STATE DATA PROJECT',
        f'kubeling-d-whole {url} 11 90s running d-whole -',
        f'kubeling-e-terminal (server-2) {url} 12 90s running e-terminal -',
        f'kubeling-f-gone {url} 13 90s running f-gone (deleted) -',
        f'kubeling-g-apart {url} 14 90s running g-apart -',
        f'kubeling-h-contained {url} podman 30s running h-contained -',
        f'kubeling-a-stopped {url} - - stopped a-stopped -',
        f'kubeling-b-exited {url} - - stopped b-exited -',
        f'kubeling-c-damaged {url} - - unknown c-damaged -',
    ]
    assert err.startswith(f'! {machine.folder}/c-damaged: ')


@pytest.mark.usefixtures('machine')
def test_a_machine_without_clusters_has_no_table(capsys):
    assert main(['cluster', 'list']) == 0
    assert capsys.readouterr() == ('', 'No cluster was found on this machine; `kctl cluster up` starts one.\n')


@pytest.mark.parametrize('stopped', [['plain'], ['contained'], []])
def test_down_with_all_stops_only_the_users_running_clusters(machine, capsys, stopped):
    machine.run(machine.cluster('foreign'), process(11, os.getuid() + 1))
    machine.container('contained', is_running='contained' in stopped)
    if 'plain' in stopped:
        machine.run(machine.cluster('plain'), process(12))
    assert main(['cluster', 'down', '--all']) == 0
    assert machine.stopped == stopped
    assert capsys.readouterr().err.startswith('The data stay;' if stopped else 'No cluster of yours runs')


def test_down_with_all_refuses_a_directory(machine, capsys):
    machine.run(machine.cluster('plain'), process(11))
    assert main(['cluster', 'down', '--all', '--data-dir=plain']) != 0
    assert '--all and --data-dir exclude each other' in capsys.readouterr().err
    assert machine.stopped == []


@pytest.mark.parametrize(('is_running', 'has_data'), [(True, True), (False, True), (True, False)])
def test_down_says_whether_the_cluster_ran_and_whether_its_data_stay(machine, capsys, is_running, has_data):
    data = machine.cluster('plain') if has_data else machine.folder / 'plain'
    if is_running:
        machine.run(data, process(11))
    assert main(['cluster', 'down', '--data-dir=plain']) == 0
    err = capsys.readouterr().err
    assert machine.stopped == ['plain']
    assert ('The cluster was stopped already.' in err) != is_running
    assert (f'Its data stay in {data}' in err) == has_data


def test_a_wrong_directory_is_refused_with_those_of_the_running_clusters(machine, capsys):
    with pytest.raises(SystemExit, match='1'):
        main(['cluster', 'down', '--data-dir=wrong'])
    assert 'there is no cluster in wrong; `kctl cluster up` starts one' in capsys.readouterr().err
    machine.run(machine.cluster('plain'), process(11))
    with pytest.raises(SystemExit, match='1'):
        main(['cluster', 'down', '--data-dir=wrong'])
    assert f'in wrong; name its directory with --data-dir: {machine.folder}/plain, or' in capsys.readouterr().err
    assert machine.stopped == []


def test_a_default_directory_that_the_user_has_not_started_must_be_named(machine, capsys):
    machine.cluster('.kubeling')
    assert main(['cluster', 'down']) == 1
    assert 'you have not started .kubeling on this machine' in capsys.readouterr().err
    assert machine.stopped == []
    assert main(['cluster', 'down', '--data-dir=.kubeling']) == 0
    assert machine.stopped == ['.kubeling']


def test_a_command_inside_the_clusters_container_trusts_the_directory_that_was_chosen_outside(machine, monkeypatch):
    monkeypatch.setenv(CONTAINER_VARIABLE, str(machine.cluster('.kubeling')))
    assert main(['cluster', 'down']) == 0
    assert machine.stopped == ['.kubeling']


@pytest.mark.usefixtures('machine')
def test_the_usage_explains_the_directory(capsys):
    assert main(['cluster', 'down', '--help']) == 0
    assert "The cluster's data, certificates and logs." in ' '.join(capsys.readouterr().out.split())
