"""Scheduled backups: when they run, what they delete, and how they fail."""

import errno
import fcntl
import json
import os
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kcore.contracts.localvolumes import LOCALVOLUMES, STORE_KEY
from kcore.meta.gvk import NODES, PERSISTENTVOLUMES
from knode.localvolumes.handlers import FRAME_HEADER, RESULT_FRAME, VOLUME_FRAME
from kubeling.cluster.archives.backup import file, save, single
from kubeling.cluster.archives.backup.volumes import Fleet, Volume
from kubeling.cluster.directory import backup_journal
from kubeling.cluster.directory.backup_journal import Journal
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import sealing
from kubeling.cluster.settings import backups as options
from kubeling.cluster.settings.overrides import override
from kubeling.cluster.supervisor.backup_schedule import CATCH_UP_S, RETRY_S, Scheduler
from tests.support.kubeling.cluster.archives.backup.schedule import back_up, layout, listed, missing

__all__ = ['layout', 'missing']

YEAR = timedelta(days=365)
SAVE_VOLUMES = save._save_volumes


@pytest.mark.parametrize('jump', [10 * YEAR, -10 * YEAR])
def test_the_latest_backups_stay_whatever_the_clock_said(layout, env, jump):
    made = [back_up(layout, env, after) for after in (YEAR, jump, YEAR - jump, YEAR)]
    assert listed(layout.settings.backup_dir) == set(made[-2:])
    assert file.contents(made[-1], 'secret')


def test_a_backup_derives_its_key_once_although_it_is_read_back(layout, env, monkeypatch):
    derivation = Mock(wraps=sealing.Scrypt)
    monkeypatch.setattr(sealing, 'Scrypt', derivation)
    made = back_up(layout, env)
    assert derivation.call_count == 1
    with pytest.raises(ClusterError, match='has another passphrase'):
        file.contents(made, 'guess')


def test_retention_deletes_only_what_the_schedule_made(layout, env):
    replaced = back_up(layout, env)
    replaced.write_text("the operator's own")
    env.clock.now += YEAR
    save.save(layout, by_hand := replaced.with_name(save.default_name(layout, env)), 'secret', env)
    made = [back_up(layout, env) for _ in range(3)]
    assert listed(layout.settings.backup_dir) == {replaced, by_hand, *made[1:]}
    (layout.data / backup_journal.FILE).write_text('{"made": [')
    assert 'is damaged' in Journal.load(layout, env).error
    assert listed(layout.settings.backup_dir) | {back_up(layout, env)} == listed(layout.settings.backup_dir)


@pytest.mark.parametrize('lose', [Path.unlink, lambda path: path.write_text('other')], ids=['deleted', 'overwritten'])
def test_a_backup_that_is_lost_displaces_no_older_one(layout, env, lose):
    older, lost = (back_up(layout, env) for _ in range(2))
    lose(lost)
    assert back_up(layout, env).exists()
    assert older.exists()


@pytest.mark.usefixtures('quick_keys')
def test_a_backup_spares_the_draft_of_another_and_a_file_that_has_taken_its_name(env, tmp_path):
    draft = tmp_path / f'{file.DRAFT}of-a-running-process'
    taken = tmp_path / 'backup'
    with draft.open('w') as running:
        fcntl.flock(running, fcntl.LOCK_EX)
        with pytest.raises(ClusterError, match='a backup replaces no file'), file.writing(taken, {}, 'secret', env):
            taken.write_text('other')
    assert listed(tmp_path) == {draft, taken}
    assert taken.read_text() == 'other'


def test_incomplete_backups_are_reported_and_displace_no_complete_one(layout, env, missing):
    complete = [back_up(layout, env) for _ in range(2)]
    missing.append('Volume v is not in the backup')
    incomplete = [back_up(layout, env) for _ in range(3)]
    assert listed(layout.settings.backup_dir) == {*complete, *incomplete[1:]}
    assert Journal.load(layout, env).summary(env.clock.now) == (
        f'The last complete backup is 3d old: {complete[1]}. '
        'The last scheduled backup failed: Volume v is not in the backup.'
    )


class OneVolume:
    """The API of a cluster with one volume, which is empty."""

    torn = False

    def get(self, path):
        spec = {'store': 's', 'nodeName': 'n', 'size': 1}
        items = {
            LOCALVOLUMES.path(): [{'metadata': {'name': 'v'}, 'spec': spec}],
            NODES.path(): [{'metadata': {'name': 'n', 'labels': {STORE_KEY: 's'}}}],
        }
        return {'items': items.get(path, [])}

    def stream(self, url, *_, **__):
        assert url.endswith('/volumes/export')
        yield FRAME_HEADER.pack(VOLUME_FRAME, 1) + b'v'
        result = json.dumps({'torn': self.torn}).encode()
        yield FRAME_HEADER.pack(RESULT_FRAME, len(result)) + result

    def close(self):
        pass


def test_torn_backups_are_reported_and_displace_no_whole_one(layout, env, monkeypatch):
    node = OneVolume()
    monkeypatch.setattr(save, '_save_volumes', SAVE_VOLUMES)
    monkeypatch.setattr(save, 'load', lambda *_: None)
    monkeypatch.setattr(save, 'Http', lambda *_: node)
    whole = back_up(layout, env)
    node.torn = True
    torn = [back_up(layout, env) for _ in range(3)]
    assert listed(layout.settings.backup_dir) == {whole, *torn[1:]}
    summary = Journal.load(layout, env).summary(env.clock.now)
    assert f'3d old: {whole}. The last scheduled backup failed: Volume v changed while it was read' in summary


def test_a_backup_whose_volumes_the_api_has_not_listed_displaces_no_whole_one(layout, env, monkeypatch):
    def without_local_volumes(path):
        provisioned = {'metadata': {'name': 'v', 'annotations': {STORE_KEY: 's'}}, 'spec': {}}
        return {'items': [provisioned] if path == PERSISTENTVOLUMES.path() else []}

    node = OneVolume()
    monkeypatch.setattr(save, '_save_volumes', SAVE_VOLUMES)
    monkeypatch.setattr(save, 'load', lambda *_: None)
    monkeypatch.setattr(save, 'Http', lambda *_: node)
    whole = back_up(layout, env)
    monkeypatch.setattr(node, 'get', without_local_volumes)
    later = [back_up(layout, env) for _ in range(2)]
    assert listed(layout.settings.backup_dir) == {whole, *later}
    assert 'Volume v is not in the backup: it has no LocalVolume' in Journal.load(layout, env).error


def test_a_torn_copy_of_one_volume_is_written_and_reported_as_a_failure(env, tmp_path):
    node = OneVolume()
    node.torn = True
    fleet = Fleet(node)
    with pytest.raises(ClusterError, match='Volume v changed while it was read'):
        single.save(fleet, fleet.volumes['v'], tmp_path / 'one', 'secret', env)
    assert len(file.contents(tmp_path / 'one', 'secret')[1]) == 1


def pod_of_claim(name, phase='Running'):
    volumes = [{'name': 'v', 'persistentVolumeClaim': {'claimName': name}}]
    return {'metadata': {'name': 'p', 'namespace': 'd'}, 'spec': {'volumes': volumes}, 'status': {'phase': phase}}


@pytest.mark.usefixtures('quick_keys')
def test_a_volume_is_not_restored_under_a_pod_even_if_that_comes_while_the_archive_is_sent(env, tmp_path):
    volume = Volume(name='v', owner='d/c', store='s', nodes=['n'], size=1)
    with file.writing(tmp_path / 'one', {'kind': 'volume'}, 'secret', env) as writer:
        writer.begin({'kind': 'volume', **volume.model_dump()})
        writer.write(b'data')
        writer.end({})

    def restore(*lists):
        http = Mock(**{'get.side_effect': [{'items': pods} for pods in lists]})
        # A node replaces the data once the archive has ended.
        fleet = SimpleNamespace(replace=lambda _, archive: replaced.append(b''.join(archive)) or {'kept': ''})
        single.restore(http, fleet, volume, tmp_path / 'one', 'secret', source='')

    replaced = []
    harmless = [pod_of_claim('c', 'Succeeded'), pod_of_claim('other')]
    for lists in ([[pod_of_claim('c')], harmless], [harmless, [pod_of_claim('c')]]):
        with pytest.raises(ClusterError, match='is in use by p'):
            restore(*lists)
    restore(harmless, harmless)
    assert replaced == [b'data']


@pytest.mark.parametrize('unnamed', [True, False], ids=['with unnamed files', 'as on NFS'])
def test_a_backup_that_fails_or_reads_back_wrong_leaves_nothing_and_deletes_nothing(layout, env, monkeypatch, unnamed):
    def like_nfs(path, flags, *rest, real=os.open, **more):
        if flags & os.O_TMPFILE == os.O_TMPFILE:
            raise OSError(errno.EOPNOTSUPP, 'not supported')
        return real(path, flags, *rest, **more)

    def full(_):
        raise OSError(errno.ENOSPC, 'No space left on device')

    if not unnamed:
        monkeypatch.setattr(os, 'open', like_nfs)
    Path(layout.settings.backup_dir, f'{file.DRAFT}of-a-killed-process').touch()
    good = {back_up(layout, env) for _ in range(2)}
    for close, why in ((full, 'No space left'), (lambda writer: writer.write(b'no end'), 'read back from the disk')):
        monkeypatch.setattr(file.Writer, 'close', close)
        back_up(layout, env)
        assert why in Journal.load(layout, env).error
        assert listed(layout.settings.backup_dir) == good


def test_a_backup_without_the_key_of_secrets_displaces_no_good_one(layout, env):
    good = {back_up(layout, env) for _ in range(2)}
    (layout.pki / 'encryption.keys').write_text('')
    back_up(layout, env)
    assert 'encryption.keys is missing or empty' in Journal.load(layout, env).error
    assert listed(layout.settings.backup_dir) == good


def test_a_backup_whose_process_has_died_is_reported(layout, env):
    with backup_journal.run_lock(layout):
        with backup_journal.changed(layout, env) as entries:
            entries.running = True
        assert not Journal.load(layout, env).error
    assert 'was interrupted' in Journal.load(layout, env).error
    with backup_journal.run_lock(layout, shared=True):  # another reader is no running backup
        assert 'was interrupted' in Journal.load(layout, env).error


@pytest.mark.parametrize(
    ('last', 'hours'),
    [
        (None, [0, 24]),
        (timedelta(hours=-20), [4, 28]),
        (timedelta(days=-3), [0, 24]),
        (-10 * YEAR, [0, 24]),
        (10 * YEAR, [0, 24]),
    ],
)
def test_one_missed_backup_is_made_at_the_start_and_then_the_schedule_is_followed(
    layout, env, monkeypatch, last, hours
):
    start = env.clock.now
    made = []

    def run(_):
        made.append(round((env.clock.now - start) / timedelta(hours=1)))
        back_up(layout, env, timedelta())
        return SimpleNamespace(poll=lambda: 0)

    if last is not None:
        back_up(layout, env, last)
        env.clock.now = start
    monkeypatch.setattr(Scheduler, '_start', run)
    scheduler = Scheduler(layout, env, pytest.fail)
    while env.clock.now < start + timedelta(hours=30):
        env.clock.now += timedelta(seconds=CATCH_UP_S)
        scheduler.tick()
    assert made == hours


def test_a_backup_that_cannot_begin_is_reported_and_tried_again(layout, env, monkeypatch):
    monkeypatch.setattr(Scheduler, '_start', lambda _: SimpleNamespace(poll=lambda: 1))
    scheduler = Scheduler(layout, env, lambda *report: reports.append(report))
    reports = []
    for seconds in (CATCH_UP_S, 1, RETRY_S - 1, 1, 1):
        env.clock.now += timedelta(seconds=seconds)
        scheduler.tick()
    assert [why.partition(';')[0] for *_, why in reports] == ['it could not begin'] * 2


@pytest.mark.parametrize(
    ('given', 'why'),
    [
        ({'backup_schedule': 'daily'}, 'expected exactly 5 fields'),
        ({'backup_schedule': '0 0 30 2 *'}, 'never comes'),
        ({'backup_dir': ''}, 'needs --backup-dir'),
        ({'backup_dir': os.devnull}, 'cannot be written'),
        ({'backup_passphrase_file': os.devnull}, 'is empty'),
    ],
)
def test_a_schedule_that_cannot_work_is_refused(layout, env, given, why):
    with pytest.raises(ClusterError, match=why):
        options.check(layout.changed(override(**given)), env)
