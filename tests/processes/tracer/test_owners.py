"""The owners of files in traced containers. `test_beside_overlayfs` compares the usual rules with the kernel."""

import errno
import os
import signal
import struct
from pathlib import Path

import pytest

from knode.node.linux import host
from knode.runtime.tracer.filesystem import layers, notes, protections, stored
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Mount, Settings
from tests.support.tracer.running import Fork, outcome, shell, start

pytestmark = pytest.mark.needs('busybox')
SHOW = 'stat -c %n=%u:%g:%a'
CAP_CHOWN = 0
CAP_NET_RAW = 13


@pytest.fixture
def volume(tmp_path):
    made = tmp_path / 'volume'
    made.mkdir()
    made.chmod(0o777)
    return made


def claim(volume, **more):
    return [Mount(str(volume), '/v', has_data=True, **more)]


def as_app(script):
    return shell(f"su app -c '{script}'")


def test_owners_and_modes_outlast_a_killed_tracer(inside, layer, volume, tmp_path):
    def write():
        script = (
            'cd /v; mkdir d; touch d/f; mkfifo d/p; ln -s f l; chown -h 7:8 d/f d/p l; chmod 4400 d/f; chmod 40 d/p'
        )
        return shell(f'{script}; mv l d/l; chown 9 d; chmod 500 d')

    def first_pod():
        tracer = Tracer(tmp_path / 'first')
        start(tracer, 'main', Settings([layer], str(tmp_path / 'upper'), claim(volume)), write).result()
        os.kill(tracer.pid, signal.SIGKILL)
        os.waitpid(tracer.pid, 0)

    Fork(first_pod).result()
    seen, attributes = inside(lambda: (shell(f'cd /v/d; {SHOW} . *'), os.listxattr('/v/d')), mounts=claim(volume))
    assert seen.split() == ['.=9:0:500', 'f=7:8:4400', 'l=7:8:777', 'p=7:8:40']
    assert attributes == []


def test_any_number_of_links_keep_the_owner_that_they_share_with_their_directory(inside, volume):
    def write():
        for number in range(5 * stored.EXCEPTIONS_MAX):
            os.symlink('nowhere', f'/v/{number}')
        return shell('chown -R 7:8 /v')

    assert inside(write, mounts=claim(volume)) == ''
    assert inside(lambda: shell('stat -c %u:%g /v/* | uniq'), mounts=claim(volume)) == '7:8\n'


def test_data_without_notes_serve_any_user_with_a_report_until_they_get_an_owner(layer, volume, tmp_path):
    (volume / 'db').mkdir(0o700)
    (volume / 'db/table').touch(0o600)

    def pod():
        tracer = Tracer(tmp_path / 'pod')

        def run(name, first):
            settings = Settings([layer], str(tmp_path / name), claim(volume))
            script = f"{first}; su app -c 'echo row >> /v/db/table && {SHOW} /v /v/db'"
            return start(tracer, name, settings, lambda: shell(script)).result()

        try:
            return run('old', 'chmod -R 700 /v/db'), run('given', 'chown -R 9 /v/db'), tracer.read_reports()
        finally:
            tracer.close()

    old, given, reports = Fork(pod).result()
    assert old.split() == ['/v=0:0:777', '/v/db=70:71:700']
    assert 'Permission denied' in given
    assert reports == [('old', layers.UNKNOWN_OWNER)]


def test_a_garbled_note_counts_as_none_and_a_mode_from_outside_wins(inside, volume):
    inside(lambda: shell('cd /v; touch a b; chown 7:8 a b; chmod 400 a b'), mounts=claim(volume))
    os.setxattr(volume / 'a', stored.ATTRIBUTE, b'99999999999:0:644')
    (volume / 'b').chmod(0o755)
    assert inside(lambda: as_app(f'cd /v; {SHOW} *'), mounts=claim(volume)).split() == ['a=70:71:600', 'b=7:8:755']


def test_without_extended_attributes_owners_last_as_long_as_the_pod(inside, volume, monkeypatch):
    def unsupported(*_):
        raise OSError(errno.ENOTSUP, 'no attributes')

    monkeypatch.setattr(os, 'setxattr', unsupported)
    assert 'Permission denied' in inside(lambda: shell('touch /v/f') + as_app('echo > /v/f'), mounts=claim(volume))
    assert inside(lambda: as_app('echo > /v/f'), mounts=claim(volume)) == ''


@pytest.mark.parametrize('directory', ['/tmp', '/v'])
def test_an_open_file_keeps_its_owner_without_a_name(inside, volume, directory, monkeypatch):
    monkeypatch.setattr(notes, 'REMOVED_MAX', 2)

    def run():
        os.chdir(directory)
        fd = os.open('.', os.O_TMPFILE | os.O_RDWR, 0o600)
        os.fchown(fd, 7, 8)
        os.link(f'/proc/self/fd/{fd}', 'named', src_dir_fd=fd)
        shell('touch a b c; chown 9 a b c; rm a b c')
        os.unlink('named')
        return os.fstat(fd).st_uid

    assert inside(run, mounts=claim(volume)) == 7


def test_chown_needs_a_file_a_writable_mount_and_its_capability(inside, volume):
    def run():
        said = shell('chown 7 /v /missing')
        host.prctl(host.PR_CAPBSET_DROP, CAP_CHOWN)
        return [line.split(': ')[-1] for line in (said + shell('chown 7 /etc/passwd')).splitlines()]

    errors = inside(run, mounts=claim(volume, read_only=True))
    assert errors == [os.strerror(number) for number in (errno.EROFS, errno.ENOENT, errno.EPERM)]


def test_a_program_does_not_start_if_the_capabilities_of_its_file_are_dropped(inside):
    def run():
        shell('cp /bin/busybox /tmp/grep')
        os.setxattr('/tmp/grep', 'security.capability', struct.pack('<5I', 0x02000001, 1 << CAP_NET_RAW, 0, 0, 0))
        given = as_app('/tmp/grep CapEff /proc/self/status')
        host.prctl(host.PR_CAPBSET_DROP, CAP_NET_RAW)
        return given, as_app('/tmp/grep CapEff /proc/self/status')

    given, dropped = inside(run)
    assert int(given.split()[1], 16) == 1 << CAP_NET_RAW
    assert 'Operation not permitted' in dropped


def test_access_lists_let_a_user_write_what_root_creates(inside, volume):
    entries = ((0x01, 7, 0), (0x02, 7, 70), (0x04, 0, 0), (0x10, 7, 0), (0x20, 0, 0))  # setfacl -m u:70:rwx,g::-,o::-
    value = struct.pack('<I', 2) + b''.join(struct.pack('<HHI', *entry) for entry in entries)

    def run():
        os.mkdir('/v/d')
        for kind in ('access', 'default'):
            os.setxattr('/v/d', f'system.posix_acl_{kind}', value)
        os.umask(0o022)
        Path('/v/d/log').touch()
        return as_app(f'cd /v/d && echo >> log && {SHOW} . log')

    assert inside(run, mounts=claim(volume)).split() == ['.=0:0:770', 'log=0:0:660']


def test_the_directory_of_a_process_belongs_to_its_user(inside):
    assert inside(lambda: as_app('stat -c %u:%g /proc/$$ /proc/1')).split() == ['70:71', '0:0']


@pytest.mark.parametrize(('owner', 'expected'), [(0, 'EACCES'), (70, None)])
def test_only_the_owner_of_the_standard_output_reopens_it(inside, owner, expected):
    def run():
        if owner:
            os.fchown(1, owner, -1)
        os.setuid(70)
        return outcome(lambda: os.close(os.open('/dev/stdout', os.O_WRONLY)))

    def with_pipe():
        os.dup2(os.pipe()[1], 1)
        return inside(run)

    assert Fork(with_pipe).result() == expected


@pytest.mark.parametrize(
    ('level', 'mode', 'owner', 'is_refused'),
    [
        (1, 0o1777, 70, True),
        (0, 0o1777, 70, False),
        (1, 0o1777, 0, False),
        (1, 0o777, 70, False),
        (1, 0o1770, 70, False),
    ],
)
def test_even_root_is_kept_from_the_files_of_others_in_a_sticky_directory(
    inside, monkeypatch, *, level, mode, owner, is_refused
):
    monkeypatch.setattr(protections, 'level', lambda kind: level)

    def run():
        os.chmod('/tmp', mode)
        os.chdir('/tmp')
        Path('file').touch()
        os.mkfifo('fifo')
        os.symlink('/etc', 'link')
        for name in ('file', 'fifo', 'link'):
            os.lchown(name, owner, owner)
        os.stat('link/passwd')
        os.open('file', os.O_RDWR)
        opened = [outcome(os.open, name, os.O_RDWR | os.O_CREAT) for name in ('file', 'fifo')]
        return [result == 'EACCES' for result in (*opened, outcome(os.stat, 'link'))]

    assert inside(run) == [is_refused] * 3
