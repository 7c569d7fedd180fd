"""A traced container that is not privileged reaches no file and no socket of the user who runs it.

Each test makes its own marker. It also reaches that marker without the wall, so that a refusal means something.
"""

import contextlib
import ctypes
import os
import socket
import stat
import struct
import tempfile
from pathlib import Path

import pytest

from kcore.tracing import system
from kcore.tracing.syscalls import AARCH64
from kcore.tracing.system import AT_FDCWD
from knode.node.linux import landlock
from knode.runtime.tracer.files import handing, rights
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.filesystem.streams import STREAMS
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.loader import elf, launcher
from knode.runtime.tracer.settings import Mount
from tests.support.tracer.owner import LIBC, libc, read
from tests.support.tracer.running import outcome, shell

pytestmark = pytest.mark.needs('busybox')

EXIT_GROUP = 94 if AARCH64 else 231


def swap_before(monkeypatch, module, name, directory, target):
    """Have a link take the place of a directory once the tracer has resolved a path in it, as another pod could."""
    original = getattr(module, name)

    def swapping(t, node, *arguments):
        if node.host.startswith(os.fsencode(directory) + b'/') and not directory.is_symlink():
            directory.rename(directory.with_name('former'))
            directory.symlink_to(target)
        return original(t, node, *arguments)

    monkeypatch.setattr(module, name, swapping)


# --- files


@pytest.mark.needs('landlock')
@pytest.mark.parametrize(('version', 'expected'), [(0, 'private'), (1, 'EACCES'), (4, 'EACCES'), (99, 'EACCES')])
def test_a_link_that_appears_after_the_lookup_leads_to_no_file_of_the_user(
    inside, monkeypatch, volume, home, *, version, expected
):
    available = min(version, landlock.version())
    monkeypatch.setattr(landlock, 'version', lambda: available)
    swap_before(monkeypatch, handing, 'needs_tracer', volume / 'sub', home)

    def run():
        assert shell('mkdir /v/a /v/b; echo moved > /v/a/f; mv /v/a/f /v/b; ln /v/b/f /v/a; cat /v/a/f') == 'moved\n'
        return outcome(read, '/v/sub/file')

    assert inside(run, mounts=[Mount(str(volume), '/v')]) == expected


CHANGES = {
    'link': (lambda: os.link('/v/sub/file', '/v/taken'), 'owns'),
    'rename': (lambda: os.rename('/v/sub/file', '/v/taken'), 'check_entry'),
    'unlink': (lambda: os.unlink('/v/sub/file'), 'check_entry'),
    'mkdir': (lambda: os.mkdir('/v/sub/new'), 'check_entry'),
    'symlink': (lambda: os.symlink('file', '/v/sub/new'), 'check_entry'),
    'create': (lambda: open('/v/sub/new', 'x').close(), 'check_entry'),
    'chmod': (lambda: os.chmod('/v/sub/file', 0o666), 'owns'),
    'utime': (lambda: os.utime('/v/sub/file', (1, 1)), 'owns'),
    'setxattr': (lambda: os.chmod('/v/sub/file', 0o644) or os.setxattr('/v/sub/file', 'user.a', b''), 'check'),
}


@pytest.mark.needs('landlock')  # such a kernel has openat2
@pytest.mark.parametrize('has_wall', [True, False])
@pytest.mark.parametrize('call', CHANGES)
def test_the_tracer_follows_no_such_link_in_the_calls_that_it_makes_itself(
    inside, monkeypatch, volume, home, *, call, has_wall
):
    def state():
        return {
            path: (path.lstat().st_mode, path.lstat().st_nlink, path.lstat().st_mtime_ns, os.listxattr(path))
            for path in home.iterdir()
        }

    change, hook = CHANGES[call]
    swap_before(monkeypatch, rights, hook, volume / 'sub', home)
    if not has_wall:
        monkeypatch.setattr(pinned, 'hold', lambda host: Held(os.open(host, os.O_PATH)))
    before = state()
    result = inside(lambda: outcome(change), mounts=[Mount(str(volume), '/v')])
    if has_wall:
        assert result in {'ELOOP', 'ENOTDIR'}
        assert state() == before
    else:
        assert state() != before


@pytest.mark.parametrize('name', ['landlock_create_ruleset', 'openat2'])
def test_a_container_runs_on_a_kernel_without_a_call(inside, monkeypatch, volume, name):
    monkeypatch.setitem(system.SYSCALL_NUMBERS, name, 1000)
    monkeypatch.setattr(landlock, 'version', landlock.version.__wrapped__)
    assert inside(lambda: shell('mv /v/sub/file /v; cat /v/file'), mounts=[Mount(str(volume), '/v')]) == 'shared'


@pytest.mark.needs('landlock')
def test_a_rule_for_a_namespace_is_skipped_but_another_failure_is_not():
    ruleset = Held(landlock.new_ruleset())
    namespace = Held(os.open('/proc/self/ns/net', os.O_PATH))
    assert outcome(landlock.allow, ruleset.fd, namespace.fd, landlock.READ_FILE) is None
    assert outcome(landlock.allow, ruleset.fd, -1, landlock.READ_FILE) == 'EBADF'


@pytest.mark.needs('landlock')
def test_an_unexpected_failure_of_landlock_does_not_count_as_its_absence(monkeypatch):
    monkeypatch.setattr(landlock, '_CREATE_RULESET_VERSION', 1 << 20)
    assert outcome(landlock.version.__wrapped__) == 'EINVAL'


def test_the_tracer_does_not_use_a_descriptor_that_was_replaced_after_the_lookup(home):
    held = Held(os.open(home / 'file', os.O_PATH))
    assert outcome(pinned.found, Node(STREAMS, None, b'/memfd:own (deleted)', held.link, stat.S_IFREG)) == 'EBADF'
    found = pinned.found(Node(STREAMS, None, os.readlink(held.link), held.link, stat.S_IFREG))
    assert read(os.fsdecode(found)) == 'private'


@pytest.mark.needs('landlock')
def test_the_tracer_does_not_open_a_file_of_the_user_that_a_descriptor_only_names(inside, home):
    held = Held(os.open(home / 'file', os.O_PATH))
    assert inside(lambda: outcome(read, f'/proc/self/fd/{held.fd}')) == 'EACCES'
    assert inside(lambda: outcome(read, f'/proc/self/fd/{held.fd}'), privileged=True) == 'private'


def test_a_file_takes_the_name_of_one_in_the_image(inside):
    assert inside(lambda: shell('echo new > /tmp/f; mv /tmp/f /etc/group; cat /etc/group')) == 'new\n'


def test_a_descriptor_that_only_names_a_file_of_the_user_does_not_let_the_tracer_change_it(inside, volume, home):
    def run():
        link = f'/proc/self/fd/{fd}'
        return outcome(os.chmod, link, 0o640), outcome(lambda: os.link(link, '/v/taken', follow_symlinks=True))

    fd = os.open(home / 'file', os.O_PATH)
    mounts = [Mount(str(volume), '/v')]
    assert inside(run, mounts=mounts) == ('EROFS', 'ENOENT')
    assert (home / 'file').stat().st_mode & 0o777 == 0o600
    assert inside(run, mounts=[*mounts, Mount(str(home), '/given')])[0] is None
    os.close(fd)


@pytest.mark.needs('landlock')
def test_the_launchers_instructions_open_and_change_no_file_of_the_user(inside, home):
    def by_launcher(call, *arguments):
        """The launcher ends with 127 if the call fails."""
        child = os.fork()
        if not child:
            table = elf.row(call, AT_FDCWD, ctypes.addressof(path), *arguments) + launcher.ROW.pack(
                EXIT_GROUP, *[0] * 6
            )
            ctypes.memmove(launcher.DATA, table, len(table))
            ctypes.CFUNCTYPE(None)(launcher.ENTRY)()
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

    def run():
        return by_launcher('openat', os.O_RDONLY), by_launcher('fchmodat', 0o666)

    path = ctypes.create_string_buffer(os.fsencode(home / 'file'))
    assert inside(run) == (127, 127)
    assert inside(run, privileged=True) == (0, 127)


@pytest.mark.needs('landlock')
def test_a_file_that_the_node_replaces_stays_readable_and_a_pipe_in_a_read_only_volume_writable(inside, volume):
    def run():
        os.rename('/w/new', '/w/sub/file')
        reader = os.open('/r/pipe', os.O_RDONLY | os.O_NONBLOCK)
        Path('/r/pipe').write_text('piped')
        return read('/limit'), os.read(reader, 10)

    (volume / 'new').write_text('replaced')
    apart = volume.with_name('apart')
    apart.mkdir()
    os.mkfifo(apart / 'pipe')
    mounts = [Mount(str(volume), '/w'), Mount(str(apart), '/r', True), Mount(str(volume / 'sub/file'), '/limit', True)]
    assert inside(run, mounts=mounts) == ('replaced', b'piped')


def test_the_removed_source_of_a_mount_can_be_read_and_watched(inside, volume):
    def run():
        os.unlink('/v/sub/file')
        return read('/one'), outcome(libc, 'inotify_add_watch', LIBC.inotify_init(), b'/one', 2)

    fd = os.open(volume / 'sub/file', os.O_PATH)
    mounts = [Mount(str(volume), '/v'), Mount(str(volume / 'sub/file'), '/one', descriptor=fd)]
    assert inside(run, mounts=mounts) == ('shared', None)
    os.close(fd)


def test_a_program_that_is_replaced_during_its_exec_is_looked_up_again(inside, monkeypatch, volume, layer):
    def replacing(t, node, *arguments):
        if node.name == b'echo' and (volume / 'next').exists():
            (volume / 'next').rename(volume / 'echo')
        return original(t, node, *arguments)

    (volume / 'echo').write_bytes((layer / 'bin/busybox').read_bytes())
    (volume / 'next').write_text('#!/bin/sh\nls /proc/$$/fd/[3-9] 2>/dev/null; echo new')
    for name in ('echo', 'next'):
        (volume / name).chmod(0o755)
    original = handing.open_file
    monkeypatch.setattr(handing, 'open_file', replacing)
    assert inside(lambda: shell('/v/echo old'), mounts=[Mount(str(volume), '/v')]) == 'new\n'


# --- sockets


def send_two(name):
    """Send two messages by one sendmmsg after the other, the second to an address. Returns their lengths."""
    mine, _peer = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    data = ctypes.create_string_buffer(b'sent', 4)
    vector = ctypes.create_string_buffer(struct.pack('PN', ctypes.addressof(data), 4))
    address = ctypes.create_string_buffer(struct.pack('H', socket.AF_UNIX) + os.fsencode(name))
    header = struct.Struct('PIPNPNi4xI4x')
    rest = (ctypes.addressof(vector), 1, 0, 0, 0, 0)
    both = header.pack(0, 0, *rest) + header.pack(ctypes.addressof(address), len(address) - 1, *rest)
    messages = ctypes.create_string_buffer(both, len(both))
    assert [LIBC.sendmmsg(mine.fileno(), messages, count, 0) for count in (0, 1, 2)] == [0, 1, 1]
    libc('sendmmsg', mine.fileno(), ctypes.byref(messages, header.size), 1, 0)
    return [fields[-1] for fields in header.iter_unpack(messages.raw)]


def test_sendmmsg_finds_the_path_of_a_socket_in_the_container(inside, without_landlock):
    with tempfile.TemporaryDirectory() as short, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(f'{short}/s')
        assert inside(lambda: outcome(send_two, f'{short}/s')) == 'ENOENT'
        assert inside(lambda: send_two('/given/s'), mounts=[Mount(short, '/given')]) == [4, 4]
        assert server.recv(10, socket.MSG_DONTWAIT) == b'sent'


def test_sendmsg_reaches_a_socket_whose_path_is_too_long_on_the_machine_and_leaves_no_descriptor(inside):
    def run():
        server, client = (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(2))
        before = os.listdir('/proc/self/fd')
        server.bind(path)
        client.sendmsg([b'sent'], [], 0, path)
        return server.recv(10), os.listdir('/proc/self/fd') == before

    path = f'/tmp/{"s" * 100}'
    assert inside(run) == (b'sent', True)


def test_a_name_that_the_kernel_has_chosen_leads_only_to_a_socket_of_the_pod(inside, without_landlock):
    def dial(name):
        return outcome(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).connect, name)

    def run():
        server.close()  # this fork's copy
        own = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        own.bind('')
        return dial(own.getsockname()), dial(name)

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind('')
        name = server.getsockname()
        assert inside(run) == (None, 'ECONNREFUSED')
        assert inside(run, privileged=True) == (None, None)


@pytest.mark.needs('landlock-9')
def test_a_link_that_appears_after_the_lookup_leads_to_no_socket_of_the_user(inside, monkeypatch, volume, home):
    def run():
        return outcome(socket.socket(socket.AF_UNIX).connect, '/v/sub/file')

    swap_before(monkeypatch, rights, 'check', volume / 'sub', home)
    (home / 'file').unlink()
    with socket.socket(socket.AF_UNIX) as server, contextlib.chdir(home):
        server.bind('file')
        server.listen()
        assert inside(run, mounts=[Mount(str(volume), '/v')]) == 'EACCES'
        (volume / 'sub').unlink()
        (volume / 'former').rename(volume / 'sub')
        assert inside(run, mounts=[Mount(str(volume), '/v')], privileged=True) is None


def test_sockets_of_one_name_in_two_deep_directories_keep_their_paths(inside):
    def run():
        sockets = {f'/{letter * 90}/s': socket.socket(socket.AF_UNIX) for letter in 'ab'}
        for path, sock in sockets.items():
            os.mkdir(os.path.dirname(path))
            sock.bind(path)
        return [sock.getsockname() for sock in sockets.values()] == [*sockets]

    assert inside(run)
