"""The first process of a traced container is process 1. Most tests compare it with that of a real PID namespace."""

import contextlib
import fcntl
import os
import re
import resource
import signal
import socket
import struct
import termios
import threading
import time
from pathlib import Path

import pytest

from kcore import linux
from kcore.tracing import system
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Settings
from knode.runtime.tracer.user import CAP_KILL, CAPABILITIES_V3
from tests.support.tracer.running import Fork, in_namespaces, outcome, shell, start

pytestmark = pytest.mark.needs('busybox')

CPU_CLOCK_OF_1 = -14


def stat_of(pid):
    """The pid, state, parent, group and session of a process."""
    return re.sub(r'\(.*\)', '', Path(f'/proc/{pid}/stat').read_text()).split()[:5]


def listed():
    return [int(name) for name in os.listdir('/proc') if name.isdigit()]


def own_ids():
    ids = os.getpid(), threading.get_native_id(), os.getppid(), os.getpgrp(), os.getpgid(1), os.getsid(0)
    return ids, Fork(os.getppid).result(), shell('echo $PPID')


def files_of_proc():
    status = re.findall(r'^(?:Tgid|Pid|PPid):.*', Path('/proc/1/task/1/status').read_text(), re.MULTILINE)
    links = os.readlink('/proc/self'), os.readlink('/proc/thread-self')
    return listed(), os.listdir('/proc/1/task'), links, status, stat_of(1), Fork(lambda: stat_of('self')[2]).result()


def calls_that_name_1():
    resource.prlimit(1, resource.RLIMIT_NOFILE, (77, 77))
    os.setpriority(os.PRIO_PROCESS, 1, 19)
    os.sched_setaffinity(1, {min(os.sched_getaffinity(0))})
    times = [time.process_time(), time.clock_gettime(CPU_CLOCK_OF_1), time.process_time()]
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    return limit, os.getpriority(os.PRIO_PROCESS, 1), os.sched_getaffinity(1), times == sorted(times)


def signals_without_a_handler():
    for number in (signal.SIGTERM, signal.SIGKILL, signal.SIGSTOP, signal.SIGSEGV, signal.SIGTSTP):
        with contextlib.suppress(OSError):  # two of them never have a handler
            signal.signal(number, signal.SIG_DFL)
        os.kill(1, number)
        os.kill(0, number)
        signal.raise_signal(number)
        linux.signal_process(linux.open_process(1), number)
        linux.signal_process(os.open('/proc/1', os.O_RDONLY), number)
    return shell('kill -KILL 1; echo $?; kill -KILL 0; echo not reached'), outcome(os.kill, -1, 0)


def sender_of_a_signal():
    os.setuid(70)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    os.kill(1, signal.SIGUSR1)
    info = signal.sigwaitinfo([signal.SIGUSR1])
    return info.si_pid, info.si_uid


def change_of_user_with_threads():
    """glibc passes the change on by a signal, and waits for ever if that has another sender than getpid()."""
    changed = threading.Event()
    seen = []
    thread = threading.Thread(target=lambda: changed.wait() and seen.append(os.getuid()))
    thread.start()
    os.setuid(70)
    changed.set()
    thread.join()
    return seen


def signals_between_users():
    def as_user():
        os.setuid(70)
        return outcome(os.kill, 1, 0), outcome(os.killpg, other.pid, 0), outcome(os.kill, 0, 0)

    other = Fork(lambda: os.kill(0, signal.SIGSTOP))
    os.waitpid(other.pid, os.WUNTRACED)
    return Fork(as_user).result(), stat_of(other.pid)[1]


def look_into_another_user():
    def as_user():
        os.setuid(70)
        return (
            outcome(os.readlink, '/proc/1/cwd'),
            outcome(Path('/proc/1/maps').read_text),
            os.readlink('/proc/self/root'),
        )

    return Fork(as_user).result()


def credentials_in_a_message():
    def send(*ids):
        return outcome(ours.sendmsg, [b'.'], [(socket.SOL_SOCKET, socket.SCM_CREDENTIALS, struct.pack('3i', *ids))])

    os.setuid(70)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        return send(1, 70, 0), send(1, 0, 0), send(2, 70, 0)


def capabilities_set_by_pid():
    def capset(pid, inheritable):
        header = struct.pack('Ii', CAPABILITIES_V3, pid)
        return outcome(system.call, 'capset', header, struct.pack('6I', 0, 0, inheritable, 0, 0, 0))

    return capset(1, 0), capset(2, 0), capset(0, CAP_KILL)


def orphan():
    pid = int(shell('sleep 1000 >&- 2>&- & echo $!'))
    os.kill(pid, signal.SIGKILL)
    os.waitid(os.P_PGID, 1, os.WEXITED | os.WNOWAIT)
    return stat_of(pid)[1:], pid in listed(), os.wait() == (pid, signal.SIGKILL), listed()


def terminal():
    _, slave = os.openpty()
    fcntl.ioctl(slave, termios.TIOCSCTTY, 0)
    os.tcsetpgrp(slave, 1)
    return os.tcgetpgrp(slave)


def owner_and_peer_of_a_socket():
    """nginx asks for SIGIO so."""
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGIO])
    ours, theirs = socket.socketpair()
    with ours, theirs:
        fcntl.fcntl(ours, fcntl.F_SETOWN, 1)
        fcntl.fcntl(ours, fcntl.F_SETFL, os.O_ASYNC)
        theirs.send(b'.')
        peer = struct.unpack('3i', ours.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
        return fcntl.fcntl(ours, fcntl.F_GETOWN), signal.sigpending(), peer


SCENARIOS = (
    own_ids,
    files_of_proc,
    calls_that_name_1,
    signals_without_a_handler,
    sender_of_a_signal,
    change_of_user_with_threads,
    signals_between_users,
    look_into_another_user,
    credentials_in_a_message,
    capabilities_set_by_pid,
    orphan,
    terminal,
    owner_and_peer_of_a_socket,
)


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize('scenario', SCENARIOS)
def test_it_equals_process_1_of_a_namespace(inside, scenario):
    # The tracer has a namespace too, so that a call which it fails to translate cannot reach the machine's process 1.
    assert in_namespaces(lambda: inside(scenario)) == in_namespaces(scenario)


def test_signals_reach_only_the_container(inside):
    targets = (1, 0, -1, os.getpid(), -os.getpgrp())
    assert inside(lambda: [outcome(os.kill, pid, 0) for pid in targets]) == [None, None, 'ESRCH', 'ESRCH', 'ESRCH']


def test_with_host_pid_the_ids_are_the_machines(inside):
    outside = os.getpid()
    pid, group = inside(lambda: (os.getpid(), os.getpgid(outside)), host_pids=True)
    assert pid != 1
    assert group == os.getpgrp()


def test_in_a_shared_namespace_process_1_is_pause_and_takes_the_orphans(inside):
    def run():
        left = int(shell('sleep 1000 >&- 2>&- & echo $!'))
        assert sorted(listed()) == sorted([1, os.getpid(), left])
        assert (os.getppid(), stat_of(left)[2]) == (0, '1')
        assert Path('/proc/1/cmdline').read_text() == '/pause\0'
        assert outcome(os.readlink, '/proc/1/cwd') == 'EACCES'
        os.kill(1, signal.SIGKILL)
        os.kill(os.getpid(), signal.SIGTERM)

    with pytest.raises(AssertionError, match='ended with -15'):
        inside(run, share_pids=True)


def test_an_exec_and_a_debug_container_see_the_process_1_of_their_target_and_end_with_it(tmp_path, layer):
    ready, tell = os.pipe()

    def wait():
        os.chdir('/etc')
        os.write(tell, b'.')
        signal.pause()

    def look():
        return os.getppid(), os.readlink('/proc/1/cwd'), len(listed())

    def run(name, function, **settings):
        return start(tracer, name, Settings([layer], tmp_path / name, **settings), function)

    with contextlib.closing(Tracer(tmp_path)) as tracer:
        first = run('main', wait)
        os.read(ready, 1)
        assert start(tracer, 'main', None, look).result() == (0, '/etc', 2)
        assert run('debug', look, pids_of='main').result() == (0, '/etc', 2)
        assert run('sidecar', look).result() == (0, '/', 1)
        guest = run('guest', wait, pids_of='main')
        os.read(ready, 1)
        os.kill(first.pid, signal.SIGKILL)
        for process in first, guest:
            with pytest.raises(AssertionError, match='ended with -9'):
                process.result()
    os.close(ready)
    os.close(tell)
