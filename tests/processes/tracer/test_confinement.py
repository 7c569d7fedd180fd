"""A traced container that is not privileged reaches nothing of the user who runs it.

Each test makes its own marker. It also reaches that marker without the wall, so that a refusal means something.
"""

import contextlib
import ctypes
import fcntl
import os
import resource
import signal
import socket
import stat
import struct
import tempfile
from pathlib import Path

import pytest

from kcore.tracing import system
from kcore.tracing.syscalls import AARCH64
from kcore.tracing.system import AT_FDCWD
from knode.node.linux import kernel, landlock
from knode.runtime.tracer.files import handing, rights
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.filesystem.streams import STREAMS
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.loader import elf, launcher
from knode.runtime.tracer.processes import pids
from knode.runtime.tracer.settings import Mount
from tests.support.tracer.running import Fork, in_namespaces, outcome, shell

pytestmark = pytest.mark.needs('busybox')

LIBC = ctypes.CDLL(None, use_errno=True)
TIOCGPTPEER = 0x5441
FIOSETOWN = 0x8901
F_SETOWN_EX = 15
F_OWNER_PID = 1
PIDFD_GETFD = 438
PR_SET_PTRACER = 0x59616D61
EXIT_GROUP = 94 if AARCH64 else 231
KCMP = 272 if AARCH64 else 312
PERF_EVENT_OPEN = 241 if AARCH64 else 298


@pytest.fixture
def without_landlock(monkeypatch):
    """Leaves only the tracer's checks, as on an old kernel."""
    monkeypatch.setattr(landlock, 'version', lambda: 0)


@pytest.fixture
def home(tmp_path):
    """A directory of the user that no container is given."""
    (tmp_path / 'home').mkdir()
    (tmp_path / 'home/file').write_text('private')
    (tmp_path / 'home/file').chmod(0o600)
    return tmp_path / 'home'


@pytest.fixture
def volume(tmp_path):
    (tmp_path / 'volume/sub').mkdir(parents=True)
    (tmp_path / 'volume/sub/file').write_text('shared')
    return tmp_path / 'volume'


@pytest.fixture
def terminal():
    """The path of a terminal of the user, into which a line has been typed."""
    master, slave = os.openpty()
    os.write(master, b'typed\n')
    yield os.ttyname(slave)
    os.close(master)
    os.close(slave)


@pytest.fixture
def stranger():
    """A process of the user, which like the tracer has no capability."""
    ready, tell = os.pipe()

    def wait():
        system.call('capset', struct.pack('Ii', 0x20080522, 0), bytes(24))
        LIBC.prctl(PR_SET_PTRACER, ctypes.c_long(-1))  # where there is Yama, it would keep all others out
        os.write(tell, b'.')
        signal.pause()

    process = Fork(wait)
    os.read(ready, 1)
    yield process.pid
    os.kill(process.pid, signal.SIGKILL)
    with pytest.raises(AssertionError, match='ended with -9'):
        process.result()
    os.close(ready)
    os.close(tell)


def read(path):
    return Path(path).read_text()


def libc(name, *arguments):
    if getattr(LIBC, name)(*arguments) < 0:
        raise system.failure(ctypes.get_errno())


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


# --- terminals and devices


def first_line(path):
    return os.read(os.open(path, os.O_RDONLY | os.O_NOCTTY | os.O_NONBLOCK), 100)


def test_a_container_neither_lists_nor_opens_a_terminal_of_the_user(inside, terminal, without_landlock):
    def run():
        fd = os.open('/dev/pts', os.O_RDONLY)
        os.lseek(fd, 2, os.SEEK_SET)  # an offset of the kernel's own listing
        return os.listdir(fd), [
            outcome(first_line, path) for path in (terminal, f'/host{terminal}', '/one', '/dev/tty')
        ]

    mounts = [Mount('/dev', '/host/dev'), Mount(terminal, '/one')]
    assert inside(run, mounts=mounts) == (['ptmx'], ['ENOENT', 'EPERM', 'EPERM', 'ENXIO'])
    assert inside(lambda: first_line(terminal), privileged=True) == b'typed\n'


def test_a_master_that_a_container_has_not_made_leads_to_no_terminal(inside):
    def run():
        return outcome(lambda: os.isatty(fcntl.ioctl(master.fd, TIOCGPTPEER, os.O_RDWR | os.O_NOCTTY)))

    master, _slave = map(Held, os.openpty())
    assert inside(run) == 'EIO'
    assert inside(run, privileged=True) is True


def test_a_process_without_room_for_a_descriptor_from_the_tracer_keeps_none(inside):
    def run():
        free = os.dup(0)
        os.close(free)
        resource.setrlimit(resource.RLIMIT_NOFILE, (free + 1, free + 1))
        return outcome(os.open, '/dev/ptmx', os.O_RDWR), os.dup(0) == free

    assert inside(run) == ('EMFILE', True)


def test_a_device_that_was_given_to_a_container_can_be_opened(inside, terminal):
    assert inside(lambda: first_line('/one'), mounts=[Mount(terminal, '/one', is_device=True)]) == b'typed\n'


def test_a_container_makes_terminals_and_a_session_leader_gets_the_one_that_it_opens(inside):
    def lead(name, flags):
        os.open(name, os.O_RDWR | flags)
        return outcome(lambda: Path('/dev/tty').write_text('mine'))

    def run():
        master, slave = os.openpty()
        name = os.ttyname(slave)
        assert sorted(os.listdir('/dev/pts')) == [os.path.basename(name), 'ptmx']
        peer = fcntl.ioctl(master, TIOCGPTPEER, os.O_RDWR | os.O_NOCTTY)
        assert (os.ttyname(peer), os.get_blocking(peer), os.get_inheritable(peer)) == (name, True, True)
        assert outcome(fcntl.ioctl, slave, TIOCGPTPEER, os.O_RDWR) in {'EIO', 'ENOTTY'}
        assert Fork(lambda: lead(name, os.O_NOCTTY)).result() == 'ENXIO'
        assert Fork(lambda: lead(name, 0)).result() == 4
        assert os.read(master, 4) == b'mine'
        os.close(peer)
        assert os.open('/dev/ptmx', os.O_RDWR) == peer  # the lowest free number
        os.close(master)
        return os.path.exists(name)

    assert inside(run) is False


def test_a_closed_terminal_stays_hidden_when_its_number_goes_to_the_user(inside):
    def user():
        name = os.read(asked, 100).decode()
        made = [os.openpty()]
        while not os.path.exists(name):  # the kernel gives the lowest free number
            made.append(os.openpty())
        os.write(answering, b'.')
        os.read(asked, 1)

    def run():
        pair = os.openpty()
        name = os.ttyname(pair[1])
        for fd in pair:
            os.close(fd)
        os.write(asking, name.encode())
        os.read(answered, 1)
        found = outcome(os.stat, name)
        os.write(asking, b'.')
        return found

    pipes = asked, asking, answered, answering = *os.pipe(), *os.pipe()
    other = Fork(user)
    assert inside(run) == 'ENOENT'
    other.result()
    for fd in pipes:
        os.close(fd)


# --- processes


def on_process(pid):
    """The outcome of each call that names a process. None of them harms it."""
    sock = socket.socket(socket.AF_UNIX)
    byte = ctypes.create_string_buffer(1)
    vector = struct.pack('PN', ctypes.addressof(byte), 1)
    there = struct.pack('PN', id(None), 1)
    one = ctypes.c_long(1)
    return {
        'kill': outcome(os.kill, pid, 0),
        'tgkill': outcome(system.call, 'tgkill', pid, pid, 0),
        'F_SETOWN': outcome(lambda: fcntl.fcntl(sock, fcntl.F_SETOWN, pid) or None),
        'F_SETOWN of a group': outcome(lambda: fcntl.fcntl(sock, fcntl.F_SETOWN, -pid) or None),
        'F_SETOWN_EX': outcome(libc, 'fcntl', sock.fileno(), F_SETOWN_EX, struct.pack('ii', F_OWNER_PID, pid)),
        'FIOSETOWN': outcome(libc, 'ioctl', sock.fileno(), FIOSETOWN, struct.pack('i', pid)),
        'process_vm_readv': outcome(libc, 'process_vm_readv', pid, vector, one, there, one, ctypes.c_long(0)),
        'getpriority': outcome(lambda: os.getpriority(os.PRIO_PROCESS, pid) and None),
        'sched_getaffinity': outcome(lambda: os.sched_getaffinity(pid) and None),
    }


def test_the_tracer_keeps_each_call_from_a_process_of_the_user(inside, stranger, without_landlock):
    def run():
        by_descriptor = {
            'pidfd_send_signal': outcome(libc, 'syscall', 424, pidfd, 0, None, 0),
            'pidfd_getfd': outcome(libc, 'syscall', PIDFD_GETFD, pidfd, 0, 0),
        }
        return {name: result or None for name, result in (on_process(stranger) | by_descriptor).items()}

    pidfd = system.call('pidfd_open', stranger, 0)
    reached = inside(run, host_pids=True)
    assert reached == dict.fromkeys(reached)
    assert inside(run) == dict.fromkeys(reached, 'ESRCH')
    os.close(pidfd)


@pytest.mark.needs('landlock-9')
def test_the_kernel_keeps_signals_and_memory_apart_where_the_tracer_does_not(inside, stranger):
    def run():
        return outcome(system.call, 'tgkill', stranger, stranger, signal.SIGURG), on_process(stranger)[
            'process_vm_readv'
        ]

    assert inside(run, host_pids=True) == ('EPERM', 'EPERM')
    assert inside(run, host_pids=True, privileged=True) == (0, None)


def test_calls_with_two_processes_or_no_process_are_checked_too(inside, stranger, without_landlock):
    def run():
        return [
            outcome(libc, 'syscall', KCMP, os.getpid(), stranger, 0, 0, 0),
            outcome(libc, 'syscall', PERF_EVENT_OPEN, None, stranger, -1, -1, 0),
            outcome(libc, 'syscall', PIDFD_GETFD, -1, 0, 0),
        ]

    assert inside(run) == ['ESRCH', 'ESRCH', 'EBADF']


def test_a_process_that_has_ended_is_in_no_group():
    ended = Fork(os.getpid).result()
    assert (pids.group_of(ended), pids.group_of(os.getpid())) == (0, os.getpgrp())


def test_process_1_of_a_pod_gives_away_nothing_of_the_shim(inside, without_landlock):
    def run():
        writing = outcome(lambda: os.open('/proc/1/mem', os.O_RDWR) and None)
        return on_process(1)['process_vm_readv'], writing, outcome(lambda: read('/proc/1/smaps') and None)

    assert inside(run, share_pids=True) == ('EPERM', 'EACCES', 'EACCES')
    assert inside(run, share_pids=True, privileged=True)[2] is None
    assert inside(lambda: read('/proc/1/mounts') == read('/proc/mounts'), share_pids=True)


def test_a_process_still_changes_its_own_files_in_proc(inside):
    assert inside(lambda: shell('printf renamed > /proc/$$/comm; cat /proc/$$/comm; true')) == 'renamed\n'


# --- the host paths of a private node


def test_the_proc_of_a_private_node_shows_only_the_containers_processes(inside, stranger):
    def run():
        return (
            sorted(filter(str.isdigit, os.listdir('/host/proc'))),
            read('/one/stat').split()[0],
            os.path.exists('/host/proc/keys') and read('/host/proc/keys'),
            outcome(Path('/sysctl/hostname').write_text, ''),
        )

    mounts = [Mount('/proc', '/host/proc'), Mount(f'/proc/{stranger}', '/one'), Mount('/proc/sys/kernel', '/sysctl')]
    listed, first, keys, written = inside(run, mounts=mounts, private_node=True)
    assert (listed, first, written) == (['1'], '1', 'EROFS')
    assert not keys
    for leave in ('privileged', 'host_pids'):  # on such a node, the latter takes a privileged container in the pod
        assert str(stranger) in inside(
            lambda: os.listdir('/host/proc'), mounts=mounts, private_node=True, **{leave: True}
        )
    with pytest.raises(AssertionError, match='mount path "/one": no such file'):
        inside(os.getpid, mounts=[Mount('/proc/self', '/one')], private_node=True)


def test_the_dev_of_a_private_node_is_a_new_one_and_its_sys_is_read_only(inside, terminal):
    def run():
        read_only = bool(os.statvfs('/host/sys').f_flag & os.ST_RDONLY)
        return (
            os.path.exists(f'/host{terminal}'),
            os.path.exists(f'/host{shared.name}'),
            read_only,
            read('/host/dev/null'),
        )

    mounts = [Mount('/dev', '/host/dev'), Mount('/sys', '/host/sys')]
    with tempfile.NamedTemporaryFile(dir='/dev/shm') as shared:
        assert inside(run, mounts=mounts, private_node=True) == (False, False, True, '')
        assert inside(run, mounts=mounts, private_node=True, privileged=True)[:2] == (True, True)


@pytest.mark.needs('root', 'userns')
def test_a_private_node_lists_a_directory_of_devices_but_refuses_a_file_system_in_dev(inside):
    def on_own_machine():
        kernel.mount('tmpfs', '/dev', 'tmpfs')
        for name in ('disk', 'queues'):
            os.mkdir(f'/dev/{name}')
        Path('/dev/disk/one').touch()
        kernel.mount('tmpfs', '/dev/queues', 'tmpfs')
        assert inside(lambda: os.listdir('/d'), mounts=[Mount('/dev/disk', '/d')], private_node=True) == ['one']
        with pytest.raises(AssertionError, match='only for privileged containers'):
            inside(os.getpid, mounts=[Mount('/dev/queues', '/q')], private_node=True)

    in_namespaces(on_own_machine)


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
