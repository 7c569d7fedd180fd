"""Builds that share a cache: its lock, its unpacked layers, and what a command leaves."""

import errno
import fcntl
import os
import sys
from contextlib import ExitStack

import pytest

from kcore import filelocks
from kcore.env import Env
from kubeling.build import cache, images, layers, local, shared_memory
from kubeling.build.errors import BuildError, DiskFull, errors_at_line, is_disk_full
from kubeling.build.forms import PlainForm
from kubeling.build.registries import Registries
from tests.support.registry.content import Entry, tar

ENV = Env.real()


@pytest.fixture(autouse=True)
def _own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv(cache.DIRECTORY_VARIABLE, str(tmp_path / 'cache'))


@pytest.fixture
def no_waits(monkeypatch):
    """Fails the test where it would wait for a lock."""

    def flock(fd, kind, real=fcntl.flock):
        try:
            real(fd, kind | fcntl.LOCK_NB)
        except BlockingIOError:
            assert kind & fcntl.LOCK_NB, 'it waits for the lock'
            raise

    monkeypatch.setattr(fcntl, 'flock', flock)


def test_nothing_is_trimmed_beside_another_build_and_the_cache_stays_protected(no_waits):
    with cache.opened(ENV) as mine:
        mine.record('key', {'a': 1})
        with cache.opened(ENV):
            assert mine.trim(0, kept_since_ns=sys.maxsize) == 0
        assert mine.recall('key') == {'a': 1}
        with cache.opened(ENV) as later:
            assert later.trim(0, kept_since_ns=sys.maxsize) == 0
            assert later.recall('key') == {'a': 1}


def test_a_prune_says_that_it_waits_for_another_build_and_then_empties_the_cache():
    with cache.opened(ENV) as mine, ExitStack() as other_build:
        mine.record('key', {'a': 1})
        other_build.enter_context(cache.opened(ENV))
        assert mine.trim(0, kept_since_ns=sys.maxsize, waiting=other_build.close) == cache.BLOCK_BYTES
        with cache.opened(ENV) as later:
            assert later.recall('key') == {}


@pytest.mark.parametrize('drafts', [0, 2])
def test_a_command_on_local_images_leaves_no_draft(drafts):
    with local.opened(ENV, Registries()) as found:
        for _ in range(drafts):
            (found.cache.draft() / 'file').touch()
    assert os.listdir(found.cache.root / 'drafts') == []


@pytest.fixture
def unpacked(monkeypatch):
    """Gives the file of a layer in a cache, as a step would find it. A plain layer needs no child process."""
    monkeypatch.setattr(layers, 'forked', lambda work: work())
    monkeypatch.setattr(layers, 'sync_file_system', lambda _: None)

    def file_in(opened):
        digest, size = images.store(opened, [tar([Entry('file', b'content')])])
        [tree] = layers.Trees(opened, PlainForm()).stack([images.Layer(digest, size, digest)]).trees
        return tree / layers.FILES / 'file'

    return file_in


def test_a_later_build_uses_an_unpacked_layer_unless_a_file_of_it_has_changed(unpacked):
    with cache.opened(ENV) as first:
        file = unpacked(first)
    inode = file.stat().st_ino
    with cache.opened(ENV) as second:
        assert unpacked(second).stat().st_ino == inode
    file.write_text('changed by hand')
    with cache.opened(ENV) as third:
        assert unpacked(third).read_text() == 'content'


def test_a_layer_that_another_build_has_unpacked_meanwhile_stays_under_that_build(unpacked, monkeypatch):
    inodes = []

    def overtaken(work):
        monkeypatch.setattr(layers, 'forked', lambda work: work())
        inodes.append(unpacked(quicker).stat().st_ino)
        return work()

    monkeypatch.setattr(layers, 'forked', overtaken)
    with cache.opened(ENV) as slower, cache.opened(ENV) as quicker:
        assert [unpacked(slower).stat().st_ino] == inodes


def test_only_the_secrets_of_killed_builds_are_removed_from_shared_memory(tmp_path, monkeypatch, no_waits):
    monkeypatch.setattr(shared_memory, 'PARENT', tmp_path)
    for name in ('kubeling-build-killed', 'kubeling-build-running', 'other'):
        (tmp_path / name).mkdir()
        (tmp_path / name / 'secret').touch()
    (tmp_path / 'kubeling-build-new').mkdir()
    with filelocks.locked(tmp_path / 'kubeling-build-running', os.O_RDONLY):
        shared_memory.remove_abandoned()
    assert sorted(os.listdir(tmp_path)) == ['kubeling-build-new', 'kubeling-build-running', 'other']


def caused_by(cause):
    error = BuildError('it failed')
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ('error', 'is_full'),
    [
        (DiskFull('full'), True),
        (OSError(errno.ENOSPC, 'full'), True),
        (caused_by(caused_by(OSError(errno.ENOSPC, 'full'))), True),
        (caused_by(OSError(errno.EIO, 'No space left on device')), False),
        (BuildError('No space left on device'), False),
    ],
)
def test_a_full_disk_is_known_by_the_error_or_its_causes_and_not_by_its_words(error, is_full):
    assert is_disk_full(error) is is_full


@pytest.mark.parametrize(('number', 'kind'), [(errno.ENOSPC, DiskFull), (errno.EIO, BuildError)])
def test_a_failed_write_gets_the_line_of_its_step_and_a_class_that_tells_a_full_disk(number, kind):
    with pytest.raises(BuildError, match='/layer') as raised, errors_at_line(3):
        raise OSError(number, os.strerror(number), b'/layer')
    assert (type(raised.value), raised.value.line) == (kind, 3)


def test_a_forgotten_record_is_gone_and_the_others_stay():
    with cache.opened(ENV) as mine:
        mine.record('old', {'a': 1})
        mine.record('kept', {'a': 2})
        mine.forget('old')
        assert (mine.recall('old'), mine.recall('kept')) == ({}, {'a': 2})


def test_a_damaged_record_is_empty():
    with cache.opened(ENV) as mine:
        mine.record('key', {'a': 1})
        (mine.root / 'records/key').write_bytes(b'damaged')
        assert mine.recall('key') == {}


def test_a_file_that_vanishes_during_a_walk_is_left_out(tmp_path):
    for name in 'abc':
        (tmp_path / name).touch()
    walk = layers.walk(str(tmp_path))
    assert next(walk)[0] == 'a'
    (tmp_path / 'b').unlink()
    assert [name for name, _ in walk] == ['c']


def test_the_shared_memory_of_a_build_is_private_and_goes_with_its_files(tmp_path, monkeypatch):
    monkeypatch.setattr(shared_memory, 'PARENT', tmp_path)
    with shared_memory.directory() as folder:
        (folder / 'file').touch()
        assert (folder.parent, folder.stat().st_mode & 0o777) == (tmp_path, 0o700)
    assert not folder.exists()
