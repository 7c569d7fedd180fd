"""The small files of a data directory: logs, the pause of the API, the journal of backups, and whose they are."""

import os
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest

from kcore import filelocks
from kcore.env import Env
from kubeling.cluster.directory import api_pause, claims, logs
from kubeling.cluster.directory.backup_journal import Journal, changed, run_lock
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.directory.removal import remove
from kubeling.cluster.settings.layout import Layout
from tests.support.kubeling.cluster.directories import touch

ENV = Env.real()


@pytest.mark.parametrize(
    ('before', 'files'),
    [
        ('', {'a.log': 'new'}),
        ('123456', {'a.log': '123456new'}),
        ('1234567', {'a.log.1': '1234567new', 'a.log': ''}),
        ('1234567890', {'a.log.1': '1234567890', 'a.log': 'new'}),
    ],
)
def test_a_log_is_rotated_as_soon_as_it_has_its_greatest_size(tmp_path, monkeypatch, before, files):
    monkeypatch.setattr(logs, 'LOG_BYTES_MAX', 10)
    if before:
        (tmp_path / 'a.log').write_text(before)
    log = logs.LogFile(tmp_path / 'a.log', logs.NEW)
    log.write('new')
    os.close(log.fileno())
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == files


async def test_the_api_is_paused_only_while_the_request_is_held(tmp_path):
    layout = Layout(tmp_path)
    assert not api_pause.is_requested(layout)
    async with api_pause.held(layout, ENV):
        assert api_pause.is_requested(layout)
    with filelocks.locked(tmp_path / api_pause.FILE, shared=True):  # another supervisor looks too
        assert not api_pause.is_requested(layout)


@pytest.mark.parametrize(
    ('age_s', 'age'), [(90, '90s old'), (0, '0s old'), (-1, 'dated 2026-01-01T00:00:00+00:00, in the future')]
)
def test_a_backup_has_an_age_unless_the_clock_has_gone_back(age_s, age):
    made = datetime(2026, 1, 1, tzinfo=UTC)
    summary = Journal(made.isoformat(), '/backup').summary(made + timedelta(seconds=age_s))
    assert summary == f'The last complete backup is {age}: /backup.'


def test_a_kernel_without_abstract_sockets_gives_no_claim(tmp_path, monkeypatch):
    monkeypatch.setattr(claims, 'SOCKETS', tmp_path / 'missing')
    with claims.address_lock(), claims.held(Layout(tmp_path), ENV) as descriptor:
        assert (descriptor, claims.claims(ENV)) == (-1, [])


def test_delete_removes_the_link_to_a_configuration_and_never_the_configuration(tmp_path):
    touch(tmp_path, 'own/kubeling.yaml', 'own/cluster.json', 'linked/cluster.json')
    (tmp_path / 'linked/kubeling.yaml').symlink_to(tmp_path / 'own/kubeling.yaml')
    assert remove(tmp_path / 'linked', ENV) == []
    assert remove(tmp_path / 'own', ENV) == ['kubeling.yaml']
    assert sorted(path.name for path in tmp_path.rglob('*')) == ['kubeling.yaml', 'own']


def test_delete_removes_the_empty_folder_of_a_component_but_no_file_with_such_a_name(tmp_path):
    touch(tmp_path, 'node-18')
    (tmp_path / 'node-1').mkdir()
    assert remove(tmp_path, ENV) == os.listdir(tmp_path) == ['node-18']


def test_a_backup_counts_as_interrupted_once_its_lock_is_free_or_only_read(tmp_path):
    layout = Layout(tmp_path)
    with run_lock(layout):
        with changed(layout, ENV) as journal:
            journal.running = True
            journal.attempted = 'noon'
        assert Journal.load(layout, ENV) == journal
    with run_lock(layout, shared=True):
        assert Journal.load(layout, ENV) == Journal(
            attempted='noon', error='the one that began at noon was interrupted'
        )


def test_a_second_command_is_refused_or_says_that_it_waits_for_the_first(tmp_path):
    def say(text):
        said.append(text)
        first.close()

    said = []
    layout = Layout(tmp_path)
    with ExitStack() as first:
        first.enter_context(exclusive_lock(layout, ENV))
        with pytest.raises(BlockingIOError), exclusive_lock(layout, ENV, say, wait=False):
            pass
        with exclusive_lock(layout, ENV, say):
            assert said == [f'another command works on {tmp_path}; waiting for it']


def test_delete_keeps_what_had_a_clusters_name_before_unless_it_was_an_empty_folder(tmp_path):
    data = tmp_path / 'data'
    touch(data, 'pki/mine.key')
    (data / 'persistent-volumes').mkdir()
    (tmp_path / 'empty').mkdir()
    (data / 'pki.1').symlink_to(tmp_path / 'empty')
    with exclusive_lock(Layout(data), ENV):
        touch(data, 'cluster.json', 'persistent-volumes/pvc-1/data/file')
    assert remove(data, ENV) == ['pki', 'pki.1']


def test_delete_follows_no_link_out_of_the_directory(tmp_path):
    touch(tmp_path, 'data/cluster.json', 'elsewhere/file')
    (tmp_path / 'data/persistent-volumes').symlink_to(tmp_path / 'elsewhere')
    assert remove(tmp_path / 'data', ENV) == []
    assert sorted(path.name for path in tmp_path.rglob('*')) == ['elsewhere', 'file']
