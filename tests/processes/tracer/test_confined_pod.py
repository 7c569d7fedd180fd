"""The containers of a confined pod, their exec commands and the pods of a node still reach each other."""

import contextlib
import ctypes
import os
import signal
import socket
import struct
from pathlib import Path

import pytest

from kcore.tracing import system
from knode.runtime.shim import child
from knode.runtime.shim.container import Container
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.sandbox import StartError
from knode.runtime.shim.traced import TracingSandbox
from knode.runtime.shim.traced_children import TracedChildren
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Settings
from tests.support.tracer.running import Fork, outcome, shell, start

pytestmark = pytest.mark.needs('busybox')

LIBC = ctypes.CDLL(None, use_errno=True)
KEY = 0x6B75
CREATE = 0o1600
IPC_RMID = 0
IPC_STAT = 2
IPC_INFO = 3
GETVAL = 12
SETVAL = 16


@pytest.fixture
def tracer(tmp_path):
    with contextlib.closing(Tracer(tmp_path / 'pod')) as made:
        yield made


@contextlib.contextmanager
def running(tracer, settings, prepare):
    """A container `main` whose first process waits. Gives what `prepare` has written to the descriptor that it gets."""
    output, writing = os.pipe()
    first = start(tracer, 'main', settings, lambda: prepare(writing) or signal.pause())
    os.close(writing)
    try:
        with open(output) as lines:
            yield lines
    finally:
        os.kill(first.pid, signal.SIGKILL)
        with pytest.raises(AssertionError, match='ended with -9'):
            first.result()


def test_an_exec_and_a_debugger_use_the_files_and_streams_of_the_first_process(tracer, tmp_path, layer):
    def serve(output):
        Path('/tmp/note').write_text('note ')
        Path('/tmp/echo').write_bytes(Path('/bin/busybox').read_bytes())
        os.chmod('/tmp/echo', 0o755)
        server = socket.socket(socket.AF_UNIX)
        server.bind('/tmp/socket')
        server.listen()
        server.set_inheritable(True)
        os.dup2(output, 1)
        os.execve('/bin/sh', ['sh', '-c', 'echo ready; exec sleep 600'], {'WORD': 'one', 'PATH': '/bin'})

    def look():
        script = 'cd /proc/1; echo logged > fd/1; cat root/tmp/note; grep -ac WORD=one environ; grep -c rchar io'
        connected = outcome(socket.socket(socket.AF_UNIX).connect, '/proc/1/root/tmp/socket')
        return shell(f'{script}; ls root/ | grep -c tmp; cd root/tmp; echo made > new; ./echo $(cat new)'), connected

    with running(tracer, Settings([layer], tmp_path / 'main'), serve) as lines:
        assert lines.readline() == 'ready\n'
        for name, settings in (('main', None), ('debug', Settings([layer], tmp_path / 'debug', pids_of='main'))):
            assert start(tracer, name, settings, look).result() == ('note 1\n1\n1\nmade\n', None)
            assert lines.readline() == 'logged\n'


def test_a_process_that_is_still_a_copy_of_the_shim_is_closed_to_an_exec(tracer, tmp_path, layer):
    def look():
        return outcome(Path('/proc/1/environ').read_bytes), outcome(os.readlink, '/proc/1/fd/0')

    with running(tracer, Settings([layer], tmp_path / 'main'), os.close) as lines:
        lines.read()
        assert start(tracer, 'main', None, look).result() == ('EACCES', 'EACCES')


def test_the_signals_of_an_exec_reach_the_container_and_name_their_sender(tracer, tmp_path, layer):
    def report(output):
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMIN])
        os.write(output, b'ready\n')
        while True:
            os.write(output, b'%d\n' % signal.sigwaitinfo([signal.SIGRTMIN]).si_pid)

    ways = (
        lambda: os.kill(1, signal.SIGRTMIN),
        lambda: system.call('tgkill', 1, 1, signal.SIGRTMIN),
        lambda: LIBC.sigqueue(1, signal.SIGRTMIN, None),
        lambda: LIBC.syscall(424, os.open('/proc/1', os.O_RDONLY), signal.SIGRTMIN, None, 0),
    )
    with running(tracer, Settings([layer], tmp_path / 'main'), report) as lines:
        assert lines.readline() == 'ready\n'
        for send in ways:
            sender = start(tracer, 'main', None, send)
            assert not sender.result()
            assert lines.readline() == f'{sender.pid}\n'


@pytest.mark.needs('boot-id')
@pytest.mark.parametrize('is_killed', [False, True])
def test_the_pods_of_a_node_share_ipc_objects_until_the_last_has_ended(tmp_path, layer, is_killed):
    def run(tracer, function, node='node'):
        settings = Settings([layer], tmp_path / f'upper-{next(numbers)}', node_ipc=str(tmp_path / node))
        return start(tracer, 'main', settings, function).result()

    def find(flags=0):
        queue = LIBC.mq_open(b'/queue', os.O_RDWR | (flags and os.O_CREAT), 0o600, None)
        return outcome(system.call, 'shmget', KEY, 1, flags), queue >= 0

    def churn():
        system.call('msgctl', system.call('msgget', 0, CREATE), IPC_RMID, None)
        return Path('/proc/sysvipc/shm').read_text().splitlines()[1].split()[:2]

    def exists(segment):
        return outcome(system.call, 'shmctl', segment, IPC_STAT, ctypes.create_string_buffer(256)) == 0

    numbers = iter(range(10))
    first, second, elsewhere = (Tracer(tmp_path / name) for name in 'abc')
    with contextlib.closing(first), contextlib.closing(elsewhere):
        assert run(second, find) == ('ENOENT', False)
        segment, _ = run(first, lambda: find(CREATE))
        assert run(elsewhere, find, 'other') == ('ENOENT', False)
    assert run(second, find) == (segment, True)
    assert run(second, churn) == [str(KEY), str(segment)]
    assert exists(segment)
    if is_killed:
        os.kill(second.pid, signal.SIGKILL)
    with pytest.raises(OSError, match='has ended') if is_killed else contextlib.nullcontext():
        second.close()
    assert not exists(segment)
    with contextlib.closing(Tracer(tmp_path / 'a')) as again:
        assert run(again, find) == ('ENOENT', False)


@pytest.mark.parametrize('host_ipc', [False, True])
def test_a_confined_container_uses_and_removes_a_queue_a_segment_and_a_semaphore(inside, host_ipc):
    def run():
        queue = LIBC.mq_open(name, os.O_RDWR | os.O_CREAT, 0o600, struct.pack('8q', 0, 1, 8, *[0] * 5))
        message = ctypes.create_string_buffer(8)
        LIBC.mq_send(queue, b'sent', 4, 0)
        LIBC.mq_receive(queue, message, 8, None)
        segment = system.call('shmget', 0, 1, CREATE)
        highest = system.call('shmctl', segment, IPC_INFO, ctypes.create_string_buffer(256))
        assert highest >= 0
        semaphore = system.call('semget', 0, 1, CREATE)
        assert [system.call('semctl', semaphore, 0, command, 5) for command in (SETVAL, GETVAL, IPC_RMID)] == [0, 5, 0]
        return message.value, LIBC.mq_unlink(name), LIBC.mq_unlink(name), system.call('shmctl', segment, IPC_RMID, None)

    name = b'/kubeling-test-%d' % os.getpid()
    assert inside(run, host_ipc=host_ipc) == (b'sent', 0, -1, 0)


def spec_of(tmp_path, layer, script, **more):
    root = {'layers': [str(layer)], 'upper': str(tmp_path / 'upper'), 'volumes': (), 'user': '', 'merge_groups': True}
    fixed = {'id': 'c', 'hostname': 'c', 'cwd': '/', 'env': {'PATH': '/bin'}, 'mounts': [], 'read_only_root': False}
    return fixed | {'argv': ['sh', '-c', script], 'root': root, 'groups': (), 'pids_of': '', 'share_pids': False} | more


def output_of(tmp_path, spec, *, terminal=False, **options):
    """Start a container as a shim or a build does."""

    def supervise():
        output, writing = os.openpty() if terminal else os.pipe()
        with contextlib.closing(TracingSandbox(str(tmp_path / 'pod'), **options)) as sandbox:
            try:
                os.waitpid(child.spawn(spec, [writing] * 3, sandbox, tty=terminal).pid, 0)
            except StartError as e:
                return str(e)
        return os.read(output, 4096).decode()

    return Fork(supervise).result()


def test_a_container_opens_the_terminal_that_it_was_started_with(tmp_path, layer):
    spec = spec_of(
        tmp_path, layer, 'set -m; sleep 0 & wait; printf a >$(tty); printf b >/dev/tty; printf c >/dev/stdout'
    )
    assert output_of(tmp_path, spec, terminal=True).endswith('abc')


@pytest.mark.parametrize(('is_build', 'expected'), [(True, 'closed\n'), (False, 'open\n')])
def test_a_build_passes_on_no_descriptor_of_its_caller(tmp_path, layer, is_build, expected):
    with open(os.devnull) as file:
        os.set_inheritable(file.fileno(), True)
        spec = spec_of(tmp_path, layer, f'test -e /proc/1/fd/{file.fileno()} && echo open || echo closed')
        assert output_of(tmp_path, spec, diff=is_build) == expected


def test_a_host_path_that_has_become_a_link_since_the_agent_has_resolved_it_is_refused(tmp_path, layer):
    (tmp_path / 'path').symlink_to(layer)
    mount = {'source': str(tmp_path / 'path'), 'target': '/v', 'sub_path': '', 'read_only': True}
    spec = spec_of(tmp_path, layer, 'ls -d /v/etc', mounts=[mount | {'is_resolved': True}])
    assert 'the host path of "/v" has changed' in output_of(tmp_path, spec)
    assert output_of(tmp_path, spec | {'mounts': [mount]}) == '/v/etc\n'


@pytest.mark.needs('landlock-9')
@pytest.mark.parametrize(('host_network', 'expected'), [(False, 'EPERM'), (True, None)])
def test_the_kernel_keeps_a_pod_with_its_own_network_from_abstract_sockets(tmp_path, layer, host_network, expected):
    def as_shim():
        os.chdir(tmp_path)
        spec = spec_of(tmp_path, layer, 'mkdir /a /b; touch /a/f; ln /a/f /b', host_network=host_network)
        null = os.open(os.devnull, os.O_RDWR)
        children = TracedChildren({}, Loop(), lambda _: None)
        children.start(
            Container.create(spec | {'meta': {}, 'name': 'c', 'attempt': 0, 'log': ''}, 0), spec, [null] * 3, tty=False
        )
        assert os.wait()[1] == 0
        children.sweep(closing=True)
        return outcome(socket.socket(socket.AF_UNIX).connect, name)  # the containers have inherited this

    with socket.socket(socket.AF_UNIX) as server:
        server.bind('')
        server.listen()
        name = server.getsockname()
        assert Fork(as_shim).result() == expected
