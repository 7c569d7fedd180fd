"""Where the connections of a test's processes go at the private addresses of its cluster.

The cluster's range lies in 127.0.0.0/8 here, so that a connection which passes the guard stays on the machine.
"""

import asyncio
import errno
import os
import select
import shlex
import signal
import socket
import subprocess
import sys
import textwrap
from unittest import mock

import psutil
import pytest
import uvloop

from kcore.tracing import notifications
from kcore.tracing.notifications import Notification
from kubeling.guard.addresses import calls, door, launcher, outside, relay, targets
from kubeling.guard.addresses.targets import Target
from kubeling.testing import Cluster, guarding
from kubeling.testing.network import default_network
from tests.lab.localcluster import OFFLINE, OFFLINE_NODE
from tests.support.containers.fixtures import ORDINARY
from tests.support.containers.refusals import AS_OLD_DOCKER, WITHOUT_NAMESPACES, WITHOUT_PTRACE
from tests.support.paths import ROOT
from tests.support.testing.agent import CLOSED_PORT, agent

pytestmark = pytest.mark.needs('linux')

RANGE = '127.33.0.0/16'
POD = '127.33.0.9'
ASK = """
import socket, sys
try:
    with socket.create_connection((sys.argv[1], int(sys.argv[2]))) as connection:
        connection.sendall(b'hello')
        print(connection.recv(99).decode())
except OSError as e:
    print(e.strerror)
"""
FILTERS = 'grep Seccomp_filters /proc/self/status'


@pytest.fixture(scope='module')
def target(tmp_path_factory):
    with agent(tmp_path_factory.mktemp('pki')) as (address, credentials), socket.socket() as dead:
        dead.bind(('127.0.0.1', 0))
        yield Target((RANGE,), (f'127.0.0.1:{dead.getsockname()[1]}', address), credentials)


@pytest.fixture
def port():
    """The port of a database at the pod's address, by TCP and UDP. Nothing may reach it."""
    with socket.create_server((POD, 0)) as database, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        datagrams.bind(database.getsockname())
        yield database.getsockname()[1]
        assert select.select([database, datagrams], [], [], 0)[0] == []


@pytest.fixture
def guard(target, monkeypatch):
    monkeypatch.setattr(relay, 'DIAL_S', 60)
    with guarding.guarded(target=target):
        yield


def python(source, *args):
    return [sys.executable, '-ISc', textwrap.dedent(source), *map(str, args)]


def output(argv, **options):
    return subprocess.check_output(argv, text=True, timeout=120, **options).strip()


def is_filtered(line):
    return line.strip() != output(FILTERS.split(), env={**os.environ, launcher.SETUID_VARIABLE: '1'})


@pytest.mark.needs('busybox')
def test_a_static_program_reaches_the_pod_and_not_the_machine(guard, port):
    command = f'busybox nc {POD} {port}'
    with subprocess.Popen(command, shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as client:
        client.stdin.write(b'hello')
        assert client.stdout.read() == f'{POD}:{port} got hello'.encode()


@pytest.mark.parametrize('may_take', [True, False], ids=['its socket', 'a new socket'])
@pytest.mark.parametrize(('family', 'host'), [('AF_INET', POD), ('AF_INET6', f'::ffff:{POD}')])
def test_a_socket_that_does_not_block_stays_so(guard, port, monkeypatch, *, family, host, may_take):
    def refuse(*_):
        raise PermissionError

    if not may_take:
        monkeypatch.setattr(Notification, 'take', refuse)
    source = f"""
        import os, socket
        connection = socket.socket(socket.{family})
        connection.settimeout(20)
        connection.connect(('{host}', {port}))
        connection.sendall(b'hello')
        print(connection.recv(99).decode(), os.get_blocking(connection.fileno()), connection.get_inheritable())
    """
    assert output(python(source)) == f'{POD}:{port} got hello False False'


def test_a_port_at_which_no_pod_listens_is_refused(guard):
    assert output(python(ASK, POD, CLOSED_PORT)) == 'Connection refused'


def test_a_cluster_whose_agents_are_dead_refuses(target, port):
    with guarding.guarded(target=target._replace(agents=target.agents[:1])):
        assert output(python(ASK, POD, port)) == 'Connection refused'


def test_a_cluster_without_real_pods_refuses_and_so_does_one_that_has_ended(port):
    with guarding.guarded(target=Target((RANGE,))):
        assert output(python(ASK, POD, port)) == 'Connection refused'
        pipe = subprocess.PIPE
        late = subprocess.Popen(python(f'input(){ASK}', POD, port), stdin=pipe, stdout=pipe, text=True)
    assert late.communicate('\n', timeout=30)[0] == 'Connection refused\n'


DATAGRAMS = """
import ctypes, os, socket, struct, sys
address = sys.argv[1], int(sys.argv[2])
sock = socket.socket(type=socket.SOCK_DGRAM)
def several():
    name = struct.pack('H', socket.AF_INET) + address[1].to_bytes(2) + socket.inet_aton(address[0]) + bytes(8)
    name = ctypes.create_string_buffer(name)
    messages = bytes(64) + struct.pack('QI52x', ctypes.addressof(name), 16)
    ctypes.CDLL(None, use_errno=True).sendmmsg(sock.fileno(), messages, 2, 0)
    raise OSError(ctypes.get_errno(), '')
for send in (lambda: sock.sendto(b'.', address), lambda: sock.sendmsg([b'.'], [], 0, address), several,
             lambda: sock.connect(address)):
    try:
        send()
    except OSError as e:
        print(e.errno)
"""


def test_datagrams_are_refused(guard, port):
    assert output(python(DATAGRAMS, POD, port)).split() == [str(errno.ECONNREFUSED)] * 4


def test_the_tests_own_servers_and_the_machines_name_server_stay_reachable(guard, tmp_path, monkeypatch):
    monkeypatch.setattr(targets, 'RESOLV_CONF', tmp_path / 'resolv.conf')
    source = (
        'import socket, sys; print(socket.socket(type=int(sys.argv[1])).connect_ex((sys.argv[2], int(sys.argv[3]))))'
    )
    assert output(python(source, socket.SOCK_DGRAM, POD, 53)) == str(errno.ECONNREFUSED)
    targets.RESOLV_CONF.write_text(f'search invalid\nnameserver {POD}\n')
    assert output(python(source, socket.SOCK_DGRAM, POD, 53)) == '0'
    for host in ('127.0.0.1', '127.128.0.9'):
        with socket.create_server((host, 0)) as mock:
            assert output(python(source, socket.SOCK_STREAM, *mock.getsockname())) == '0'


def by_socket(port):
    with socket.socket() as connection:
        assert connection.connect_ex((POD, CLOSED_PORT)) == errno.ECONNREFUSED
        connection.connect((POD, port))
        connection.sendall(b'hello')
        return connection.recv(99)


async def by_stream(port):
    reader, writer = await asyncio.open_connection(POD, port)
    writer.write(b'hello')
    answer = await reader.read()
    writer.close()
    return answer


@pytest.mark.parametrize(
    'ask', [by_socket, lambda port: asyncio.run(by_stream(port)), lambda port: uvloop.run(by_stream(port))]
)
def test_the_tests_own_python_reaches_the_pod(guard, port, ask):
    assert ask(port) == f'{POD}:{port} got hello'.encode()


def test_the_tests_own_datagram_is_refused_with_the_reason(guard, port):
    with socket.socket(type=socket.SOCK_DGRAM) as sock, pytest.raises(ConnectionRefusedError, match='only a TCP port'):
        sock.sendto(b'.', (POD, port))


def test_a_command_on_the_clusters_clock_reaches_the_pod(guard, port):
    source = f'{ASK}{DATAGRAMS}sock.connect(("127.0.0.1", 9)); import time; time.sleep(3600)'
    with Cluster(nodes=0) as cluster, cluster.run(python(source, POD, port), time='virtual') as process:
        assert process.wait() == 0
        answer, *refusals = (line.text for line in process.log)
    assert answer == f'{POD}:{port} got hello'
    assert refusals.count(str(errno.ECONNREFUSED)) >= 3


def by_system(path):
    os.system(f'{FILTERS} > {path}')


def by_spawn(path):
    os.waitpid(os.posix_spawnp('sh', ['sh', '-c', f'{FILTERS} > {path}'], os.environ), 0)


def by_fork(path):
    if not (pid := os.fork()):
        by_spawn(path)
        os._exit(0)
    os.waitpid(pid, 0)


@pytest.mark.parametrize('start', [by_system, by_spawn, by_fork])
def test_a_process_has_the_filter_only_while_a_cluster_has_private_addresses(target, tmp_path, start):
    with guarding.guarded(target=target):
        start(tmp_path / 'during')
    with guarding.guarded():
        start(tmp_path / 'after')
    assert [is_filtered((tmp_path / name).read_text()) for name in ('during', 'after')] == [True, False]


def test_a_child_has_its_callers_signal_mask_and_a_failed_start_raises(guard):
    assert output(['grep', 'SigBlk', '/proc/self/status']).split()[1] == '0' * 16
    with pytest.raises(FileNotFoundError):
        os.posix_spawn('/no/such/program', ['program'], {})


@pytest.mark.parametrize(
    ('name', 'mode', 'expected'), [('go', 0o755, True), ('go', 0o4755, False), ('snap', 0o755, False)]
)
def test_a_program_that_the_filter_would_break_starts_without_it(guard, tmp_path, name, mode, expected):
    (tmp_path / name).write_text(f'#!/bin/sh\n{FILTERS}')
    (tmp_path / name).chmod(mode)
    (tmp_path / 'link').symlink_to(name)
    assert is_filtered(output(['link'], env={'PATH': f'{tmp_path}:/usr/bin:/bin'})) == expected


@pytest.mark.parametrize(
    ('line', 'is_own'),
    [
        ('/opt/bin/kctl cluster up', True),
        ('python3.14 /opt/bin/kctl get pods', True),
        ('python -P -m kctl get pods', True),
        ('python -P -m kubeling.cluster.supervisor.tied {}', True),
        ('python operator.py --kubectl /opt/bin/kctl', False),
        ('python -m mykctl', False),
        ('sh -c kctl', False),
    ],
)
def test_only_kubelings_own_programs_count_as_such(line, is_own):
    assert door.is_own_program(line.split()) == is_own


@pytest.fixture
def own_program(tmp_path):
    """The shell's words for a program that counts as `kctl`, and that runs a shell line in its process."""
    (tmp_path / 'kctl').write_text(
        f'import os, sys; sys.path.append({str(ROOT)!r})\n'
        'from kubeling.guard.addresses import outside\n'
        "outside.leave()\nos.environ['PARENT'] = str(outside.parent())\nos.execvp('sh', ['sh', '-c', sys.argv[1]])"
    )
    return lambda line: shlex.join([sys.executable, '-I', str(tmp_path / 'kctl'), line])


@pytest.mark.parametrize('new_session', [False, True])
def test_kctl_leaves_the_filter_with_all_that_its_caller_gave_it(guard, own_program, tmp_path, new_session):
    inner = own_program(f'{FILTERS}; pwd; umask; echo $GIVEN; cat; echo seventh >&7; exit 3')
    line = f'cd {tmp_path}; umask 027; echo input | GIVEN=variable {inner} 7>file; echo $?'
    filters, *rest = output(line, shell=True, start_new_session=new_session).splitlines()
    assert not is_filtered(filters)
    assert rest == [str(tmp_path), '0027', 'variable', 'input', '3']
    assert (tmp_path / 'file').read_text() == 'seventh\n'


@pytest.mark.parametrize(('number', 'code'), [(signal.SIGTERM, 143), (signal.SIGKILL, -9)])
def test_it_has_the_parent_of_its_stand_in_and_ends_with_that(guard, own_program, number, code):
    line = f'exec {own_program("echo $$; echo $PARENT; exec sleep 600")}'
    with subprocess.Popen(line, shell=True, stdout=subprocess.PIPE) as stand_in:
        real = psutil.Process(int(stand_in.stdout.readline()))
        assert real.pid != stand_in.pid
        assert int(stand_in.stdout.readline()) == os.getpid()
        stand_in.send_signal(number)
        assert stand_in.wait(30) == code
    real.wait(30)


@pytest.mark.needs('userns')
def test_it_does_not_leave_another_sandbox(guard, own_program):
    assert is_filtered(output([*ORDINARY, 'sh', '-c', own_program(FILTERS)]))


PRIVILEGES = """
    import errno, os, subprocess, sys
    from kcore.tracing import system
    from kubeling.guard.addresses import launcher
    from kubeling.guard.addresses.targets import Target
    call = system.call
    def before_linux_5_19(name, *arguments):
        if name == 'seccomp' and arguments[1] & 32:
            raise system.failure(errno.EINVAL)
        return call(name, *arguments)
    system.call = before_linux_5_19
    if sys.argv[1] == '5.8':
        system.status_field = lambda *_: -1
    launcher.set_targets([Target(('127.33.0.0/16',))])
    subprocess.run(['grep', '-h', 'NoNewPrivs', '/proc/self/status', f'/proc/{os.getpid()}/status'])
"""


@pytest.mark.needs('userns')
@pytest.mark.parametrize(('linux', 'of_child', 'notice'), [('5.18', '1', ''), ('5.8', '0', 'needs Linux 5.9')])
def test_a_users_child_gains_no_privileges_unless_the_kernel_is_too_old_for_the_filter(linux, of_child, notice):
    argv = [*ORDINARY, sys.executable, '-c', textwrap.dedent(PRIVILEGES), linux]
    done = subprocess.run(argv, capture_output=True, text=True, check=True)
    assert done.stdout.split()[1::2] == [of_child, '0']
    assert notice in done.stderr


def test_a_call_is_answered_although_its_answer_has_a_bug():
    call = mock.Mock()
    with pytest.raises(KeyError):
        calls._answer_safely(mock.Mock(side_effect=KeyError), call)
    call.answer.assert_called_once_with(error=errno.EIO)


INNER_TEST = """
    import subprocess, sys
    from kcore.tracing.probe import why_not_traceable
    from kubeling.guard.addresses import launcher
    from kubeling.guard.addresses.targets import Target
    from kubeling.testing import Cluster, guarding
    ask, port = sys.argv[1:]
    print(launcher.is_filtered(), why_not_traceable(), flush=True)
    with guarding.guarded(target=Target(('127.33.0.0/24',))):
        subprocess.run([sys.executable, '-ISc', ask, '127.33.0.9', port], preexec_fn=lambda: None)
    with Cluster(nodes=0) as cluster:
        command = [sys.executable, '-ISc', f'{ask}import time; time.sleep(3600)', '127.33.0.9', port]
        with cluster.run(command, time='virtual') as process:
            print(process.wait(), process.virtual, process.log[0].text)
"""


@pytest.mark.needs('userns')
def test_real_pods_get_private_addresses_unless_the_machine_has_no_sandbox():
    ask = [sys.executable, '-m', 'kubeling.cluster.settings.trial']
    assert output([*WITHOUT_NAMESPACES, *WITHOUT_PTRACE, *ask]) != ''
    assert default_network() == 'private'


def test_the_filter_holds_under_the_seccomp_profile_of_an_old_docker(port):
    source = f"""
        import subprocess, sys
        from kubeling.guard.addresses.targets import Target
        from kubeling.testing import guarding
        with guarding.guarded(target=Target(('{RANGE}',))):
            subprocess.run(sys.argv[1:])
    """
    test = [*AS_OLD_DOCKER, sys.executable, '-c', textwrap.dedent(source)]
    ask = python(f'import socket; socket.setdefaulttimeout(20){ASK}', POD, port)
    assert output([*test, *ask]) == 'Connection refused'


@pytest.mark.parametrize('pointer', [1, 1 << 62, 1 << 63])
def test_a_bad_pointer_gets_the_kernels_error_and_the_filter_goes_on(guard, port, pointer):
    source = f"""
import ctypes, errno, socket
sock = socket.socket()
ctypes.CDLL(None, use_errno=True).connect(sock.fileno(), ctypes.c_void_p({pointer}), 16)
print(errno.errorcode[ctypes.get_errno()])
{ASK}"""
    assert output(python(source, POD, port)) == f'EFAULT\n{POD}:{port} got hello'


def test_a_test_run_under_the_filter_adds_its_clusters_and_has_virtual_time(guard, port):
    said = subprocess.check_output([sys.executable, '-c', textwrap.dedent(INNER_TEST), ASK, str(port)], text=True)
    assert said.splitlines() == [
        'True seccomp filters are refused or overruled',
        'Connection refused',
        f'0 True {POD}:{port} got hello',
    ]


@pytest.mark.parametrize('pods', ['process', 'simulated'])
def test_the_command_of_a_run_with_private_addresses_has_the_filter(pods):
    run = [sys.executable, '-m', 'kctl', 'cluster', 'run', f'--pods={pods}', '--nodes=0', '--pod-network=private']
    assert is_filtered(output([*run, '--', *FILTERS.split()], env={**os.environ, **OFFLINE}))


@pytest.mark.needs('userns')
@pytest.mark.parametrize(('nodes', 'network', 'first'), [(1, None, '10'), (0, 'loopback', '127')])
def test_process_pods_have_private_addresses_and_their_commands_the_filter(nodes, network, first):
    with Cluster(pods='process', nodes=nodes, pod_network=network, settings={'node': OFFLINE_NODE}) as cluster:
        assert cluster.get('service/kubernetes')['spec']['clusterIP'].split('.')[0] == first
        assert is_filtered(output(FILTERS.split())) == (network is None)


def test_a_program_that_cannot_start_outside_the_filter_ends_with_an_error(tmp_path):
    program = {'umask': 0o22, 'group': os.getpgid(0), 'numbers': [], 'argv': [str(tmp_path / 'missing')], 'env': {}}
    skipped = dict.fromkeys(('closerange', 'fchdir', 'umask', 'setpgid'), mock.DEFAULT)
    with mock.patch.multiple(os, _exit=sys.exit, **skipped), pytest.raises(SystemExit) as ended:
        outside._become(program, 0)
    assert ended.value.code == outside._NOT_STARTED != 0


def test_a_filter_that_the_kernel_refuses_is_not_tried_with_fewer_flags():
    call = mock.Mock(side_effect=OSError(errno.EBUSY, 'busy'))
    with mock.patch.object(notifications.system, 'call', call), pytest.raises(OSError, match='busy'):
        notifications.filter_thread(bytes(8))
    assert call.call_count == 1
