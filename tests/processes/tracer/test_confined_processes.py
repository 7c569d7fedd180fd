"""A traced container that is not privileged reaches no terminal, device or process of the user who runs it.

Each test makes its own marker. It also reaches that marker without the wall, so that a refusal means something.
"""

import ctypes
import fcntl
import os
import resource
import signal
import socket
import struct
import tempfile
from pathlib import Path

import pytest

from kcore.tracing import system
from kcore.tracing.syscalls import AARCH64
from knode.node.linux import kernel
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.processes import pids
from knode.runtime.tracer.settings import Mount
from tests.support.tracer.owner import libc, read
from tests.support.tracer.running import Fork, in_namespaces, outcome, shell

pytestmark = pytest.mark.needs('busybox')

TIOCGPTPEER = 0x5441
FIOSETOWN = 0x8901
F_SETOWN_EX = 15
F_OWNER_PID = 1
PIDFD_GETFD = 438
KCMP = 272 if AARCH64 else 312
PERF_EVENT_OPEN = 241 if AARCH64 else 298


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
