"""The kubelet's layout of a node's logs."""

import fcntl
import os
from contextlib import closing
from types import SimpleNamespace

import pytest

from kcore import filelocks
from knode.logs.directory import LogDirectory
from knode.logs.live.files import OpenFile
from knode.pods.steps import volumes
from knode.runtime.driver import Mount
from knode.runtime.shim.logs import LogFile


def opened(tmp_path, name='web'):
    logs = LogDirectory(tmp_path / 'log')
    pod = {'metadata': {'namespace': 'shop', 'name': name, 'uid': 'u1'}}
    (tmp_path / 'u1').mkdir()
    logs.open(pod, tmp_path / 'u1' / 'logs')
    return logs, pod, tmp_path / 'u1' / 'logs' / 'c'


def test_a_link_leads_to_the_live_file_and_goes_with_its_attempt_or_its_pod(tmp_path):
    logs, pod, folder = opened(tmp_path)
    for attempt in range(3):
        (folder / f'{attempt - 2}.log').unlink(missing_ok=True)  # as the shim does
        logs.add(pod, f'id{attempt}', folder / f'{attempt}.log')
    file = LogFile(str(folder / '2.log'), file_bytes_max=1)
    file.write(b'old\n')
    file.write(b'new\n')
    file.close()
    assert {link.name: os.readlink(link) for link in (logs.root / 'containers').iterdir()} == {
        f'web_shop_c-id{attempt}.log': f'/var/log/pods/shop_web_u1/c/{attempt}.log' for attempt in (1, 2)
    }
    assert (logs.root / 'pods/shop_web_u1/c/2.log').read_text() == 'new\n'
    logs.remove(logs.uids())
    assert not [*logs.root.glob('*/*')]


def test_the_longest_names_are_cut_to_what_a_file_system_takes(tmp_path):
    logs, pod, folder = opened(tmp_path, 'n' * 253)
    logs.add(pod, 'i' * 64, folder / '0.log')
    assert [len(path.name) for path in logs.root.glob('*/*')] == [255, 255]
    assert logs.uids() == {'u1'}


def test_mount_points_follow_the_machines_entries_and_spare_a_shippers_files(tmp_path):
    logs = opened(tmp_path)[0]
    machine = tmp_path / 'machine'
    (machine / 'apt').mkdir(parents=True)
    (machine / 'syslog').touch()
    (logs.root / 'positions.db').touch()
    assert logs.stand_in(machine) == ['apt', 'syslog']
    (machine / 'syslog').rename(machine / 'syslog.1')
    (machine / 'apt').rmdir()
    assert logs.stand_in(machine) == ['syslog.1']
    assert sorted(os.listdir(logs.root)) == ['containers', 'pods', 'positions.db', 'syslog.1']


def test_a_pod_that_may_write_to_the_machines_logs_gets_that_directory_itself(tmp_path, monkeypatch):
    logs = opened(tmp_path)[0]
    machine = tmp_path / 'machine'
    machine.mkdir()
    monkeypatch.setattr(volumes, 'VAR_LOG', str(machine))
    step = volumes.Mounts(SimpleNamespace(log_directory=logs))
    assert step._logs(Mount('', '/log', read_only=True), str(machine))[0].source == str(logs.root)
    assert os.listdir(machine) == []
    sources = {mount.target: mount.source for mount in step._logs(Mount('', '/log'), str(machine))}
    assert sources == {'/log': str(machine), **{f'/log/{name}': f'{logs.root}/{name}' for name in os.listdir(machine)}}
    assert len(sources) == 3


def test_only_the_machines_files_and_folders_get_a_mount_point_of_their_kind(tmp_path):
    logs = opened(tmp_path)[0]
    machine = tmp_path / 'machine'
    for name in ('apt', 'pods'):
        (machine / name).mkdir(parents=True)
    (machine / 'syslog').touch()
    os.mkfifo(machine / 'pipe')
    for name, target in {'to-folder': 'apt', 'to-file': 'syslog', 'dangling': 'none'}.items():
        (machine / name).symlink_to(target)
    shown = {name: (logs.root / name).is_dir() for name in logs.stand_in(machine)}
    assert shown == {'apt': True, 'syslog': False, 'to-folder': True, 'to-file': False}
    assert set(os.listdir(logs.root)) == {*shown, 'containers', 'pods'}
    for name in shown:  # pytest cannot remove a folder of mode 0
        (logs.root / name).chmod(0o700)


def test_a_pod_that_keeps_its_logs_in_its_own_directory_gets_no_links(tmp_path):
    logs, pod, _ = opened(tmp_path)
    (tmp_path / 'older' / 'logs' / 'c').mkdir(parents=True)
    logs.add(pod, 'id', tmp_path / 'older' / 'logs' / 'c' / '0.log')
    assert not [*logs.root.glob('containers/*')]


def test_readers_share_a_log_file_and_do_not_wait_for_the_shim_that_deletes_it(tmp_path, monkeypatch):
    def flock(fd, kind, real=fcntl.flock):
        assert kind & fcntl.LOCK_NB, 'it would wait'
        real(fd, kind)

    monkeypatch.setattr(fcntl, 'flock', flock)
    path = tmp_path / '0.log'
    path.write_bytes(b'line\n')
    with filelocks.locked(path), closing(OpenFile(path)) as file:
        assert file.read_at(0, 9) == b'line\n'
    with closing(OpenFile(path)), closing(OpenFile(path)) as second:
        with filelocks.locked(path, shared=True):
            assert second.read_at(0, 9) == b'line\n'
        with pytest.raises(BlockingIOError), filelocks.locked(path, wait=False):
            pass
