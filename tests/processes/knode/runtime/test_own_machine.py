"""A container that is not privileged gets at most its node's, and nothing of the user who runs the node.

Each test makes a marker outside, and first shows that a container without the wall reaches it.
"""

import ctypes
import os
import secrets
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from kcore.tracing.syscalls import SYSCALL_NUMBERS
from knode.node.linux import host, kernel, userns
from knode.runtime import usage, zygote
from knode.runtime.driver import Mount
from knode.runtime.shim import host_paths, keyrings, pause
from knode.runtime.shim.contract import OF_KERNEL
from tests.lab.waiting import until
from tests.support import releases
from tests.support.tracer.running import Fork

pytestmark = pytest.mark.needs('userns', 'busybox')

LIBC = ctypes.CDLL(None, use_errno=True)
PROCESS_KEYRING = -2
SESSION_KEYRING = -3
KEYCTL_GET_KEYRING_ID = 0
KEYCTL_SETPERM = 5
KEYCTL_READ = 11
KEYCTL_INVALIDATE = 21
IPC_CREATE = 0o3600
IPC_RMID = 0


@pytest.fixture
def word():
    return f'marker-{secrets.token_hex(8)}'


@pytest.fixture
def program(word):
    """A process outside, with the word in its command line."""
    with subprocess.Popen([word, '1000'], executable=shutil.which('sleep')) as child:
        yield child
        child.kill()


@pytest.fixture
def terminal():
    """The path of a terminal outside."""
    master, slave = os.openpty()
    yield os.ttyname(slave)
    os.close(slave)
    os.close(master)


@pytest.fixture
def shared_file(word):
    path = Path('/dev/shm', word)
    path.write_text(word)
    yield path
    path.unlink()


def add_key(name, keyring, permissions):
    serial = LIBC.syscall(SYSCALL_NUMBERS['add_key'], b'user', name.encode(), b'x', ctypes.c_size_t(1), keyring)
    assert serial > 0, os.strerror(ctypes.get_errno())
    assert LIBC.syscall(SYSCALL_NUMBERS['keyctl'], KEYCTL_SETPERM, serial, permissions) == 0
    return serial


@pytest.fixture
def key(word):
    """The serial number of a key that all processes of this user may read."""
    serial = add_key(word, PROCESS_KEYRING, 0x3F030000)
    yield serial
    LIBC.syscall(SYSCALL_NUMBERS['keyctl'], KEYCTL_INVALIDATE, serial)


@pytest.mark.parametrize('view', ['root', 'following', 'parts', 'sub-paths', 'links'])
async def test_host_paths_show_neither_processes_nor_keys_nor_terminals(node, *, word, program, terminal, key, view):
    await node.files.prepare()
    for name in ('dev', 'proc'):
        node.files.outside(f'/to-{name}').symlink_to(f'/{name}')
    mounts = {
        'root': [node.host_path('/', '/host')],
        'following': [node.host_path('/', '/host', propagation='HostToContainer', read_only=True)],
        'parts': [node.host_path(f'/{name}', f'/host/{name}') for name in ('dev', 'proc')],
        'sub-paths': [node.host_path('/', f'/host/{name}', sub_path=name) for name in ('dev', 'proc')],
        'links': [node.host_path(f'/to-{name}', f'/host/{name}') for name in ('dev', 'proc')],
    }[view]
    script = f"""
        grep -q {word} /host/proc/{program.pid}/cmdline && echo process
        grep -q {word} /host/proc/keys && echo key
        test -e /host{terminal} && echo terminal
        (: >> /host/proc/self/oom_score_adj) && echo writable
        grep -q MemTotal /host/proc/meminfo && test -c /host/dev/null -a -e /host/proc/self/net/dev && echo works
    """
    reached = await node.output(script, *mounts, privileged=True)
    assert reached == ['process', 'key', 'terminal', 'writable', 'works']
    assert await node.output(script, *mounts) == ['works']


async def test_a_volume_in_a_siblings_root_neither_fails_nor_lifts_the_walls(node, program, tmp_path):
    (tmp_path / 'sibling/data').mkdir(parents=True)
    (tmp_path / 'sibling/data/kept').touch()
    of_sibling = Mount('/data', '/claim', within=str(tmp_path / 'sibling'), replaced=OF_KERNEL)
    assert await node.output('ls /claim', of_sibling) == ['kept']
    own = node.host_path('/', '/host'), node.host_path('/mnt', '/new', sub_path='new')
    script = f'ls /claim; ls -d /new /host/proc/{program.pid}'
    assert await node.output(script, of_sibling, *own) == ['kept', '/new']


async def test_a_host_path_that_has_gone_is_named(node):
    record = await node.container(await node.pod(), 'true', node.host_path('/gone', '/m'))
    assert not record.started_ns
    assert record.message.endswith('/gone: no such file or directory')


def test_a_new_dev_keeps_a_machines_link_to_its_shared_memory(tmp_path):
    def run():
        userns.enter(userns.best_user_id_mode())
        kernel.unshare(kernel.CLONE_NEWNS)
        kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
        kernel.mount('tmpfs', f'{tmp_path}/dev', 'tmpfs')
        (tmp_path / 'dev/shm').symlink_to('/run/shm')
        host_paths._replace_dev(str(tmp_path), os.open(tmp_path / 'dev', os.O_PATH), [])
        return os.readlink(tmp_path / 'dev/shm'), (tmp_path / 'dev/null').is_char_device()

    (tmp_path / 'dev').mkdir()
    assert Fork(run).result() == ('/run/shm', True)


def test_a_first_process_that_cannot_leave_the_machine_ends_and_says_why(monkeypatch):
    def run():
        with pytest.raises(OSError, match='no mounts here'):
            pause.start()
        return os.waitstatus_to_exitcode(os.wait()[1])

    monkeypatch.setattr(pause, '_leave_machine', Mock(side_effect=OSError(0, 'no mounts here')))
    assert Fork(run).result() == 1


async def test_the_nodes_sys_is_read_only_with_its_control_groups(node):
    script = 'grep " /host/sys" /proc/mounts | grep -q " rw," && echo writable; ls -d /host/sys/kernel'
    mount = node.host_path('/', '/host', propagation='HostToContainer')
    assert await node.output(script, mount, privileged=True) == ['writable', '/host/sys/kernel']
    assert await node.output(script, mount) == ['/host/sys/kernel']


async def test_later_mounts_of_the_node_still_reach_a_container_that_follows_them(node):
    pod = await node.pod()
    follower = await node.container(pod, 'exec sleep 1000', node.host_path('/', '/host', propagation='HostToContainer'))
    both = node.host_path('/mnt', '/mnt', propagation='Bidirectional')
    await node.output('busybox mount -t tmpfs x /mnt && touch /mnt/later', both, privileged=True)
    assert await node.ask(pod, follower, 'ls /host/mnt') == ['later']


async def test_the_nodes_proc_can_take_the_place_of_the_containers(node):
    script = 'cat /proc/1/comm /proc/meminfo | grep -Eo "^(sh|MemTotal)"; true'
    mounts = node.host_path('/proc', '/proc'), node.host_path('/proc/meminfo', '/proc/meminfo')
    assert await node.output(script, *mounts) == ['sh', 'MemTotal']


async def test_a_device_that_a_volume_names_is_found_and_opens_only_if_it_is_allocated(node, terminal):
    mounts = (
        node.host_path(terminal, '/allocated', is_device=True),
        node.host_path(terminal, '/named'),
        node.host_path('/dev', '/below', sub_path=terminal.removeprefix('/dev/')),
        node.host_path('/dev/zero', '/usual'),
    )
    script = 'for d in allocated named below usual; do test -c /$d || echo missing; '
    script += '(: < /$d) 2>&1 | grep -q denied || echo $d; done'
    assert await node.output(script, *mounts) == ['allocated', 'usual']


@pytest.mark.needs('tun')
async def test_a_directory_of_devices_is_read_only(node):
    script = 'ls /net; grep " /net " /proc/mounts | grep -o " ro,"'
    assert await node.output(script, node.host_path('/dev/net', '/net')) == ['tun', 'ro,']


async def test_a_mount_that_needed_room_in_sys_keeps_no_container_from_starting(node):
    await node.restart_agent('/sys:/sys:ro', f'{node.dist}:/sys/kernel-of-test')
    assert await node.output('ls -d /sys/kernel*', node.host_path('/sys', '/sys')) == [
        '/sys/kernel',
        '/sys/kernel-of-test',
    ]


async def test_no_container_starts_with_host_paths_once_the_nodes_proc_was_moved(node):
    pod = await node.pod()
    node.files.outside('/proc').rename(node.files.outside('/moved'))  # as a pod can, from a namespace of its own
    mount = node.host_path('/moved', '/host')
    assert await node.output('ls -d /host/1', mount, privileged=True) == ['/host/1']
    for _ in range(2):
        assert (await node.container(pod, 'true', mount)).message.endswith("the node's /proc has been moved or covered")
        await node.restart_agent()


async def test_a_node_has_a_dev_shm_of_its_own_which_outlasts_its_agent(node, word, shared_file):
    assert await node.output(f'cat /shm/{word}', Mount('/dev/shm', '/shm')) == [word]
    await node.output('echo kept > /dev/shm/file', node.host_path('/dev/shm', '/dev/shm'), user='70:70')
    await node.restart_agent()
    for privileged in (False, True):
        script = 'ls /host/dev/shm; cat /host/dev/shm/file'
        assert await node.output(script, node.host_path('/', '/host'), privileged=privileged) == ['file', 'kept']


async def test_pods_with_host_ipc_share_the_nodes_objects_also_after_a_restart_of_the_agent(node):
    ipc_key = secrets.randbits(30) + 1
    segment = LIBC.shmget(ipc_key, ctypes.c_size_t(1), IPC_CREATE)
    script = f'readlink /proc/self/ns/ipc; grep -ow {ipc_key} /proc/sysvipc/shm'
    try:
        of_machine = await node.output(script, pod=await node.pod(host_ipc=True, node_ipc=''))
        assert of_machine == [os.readlink('/proc/self/ns/ipc'), str(ipc_key)]
        [of_node] = await node.output(script, pod=await node.pod(host_ipc=True))
        await node.restart_agent()
        assert await node.output(script, pod=await node.pod(host_ipc=True)) == [of_node]
        assert await node.output(script) != [of_node]
    finally:
        LIBC.shmctl(segment, IPC_RMID, None)


@pytest.mark.needs('history', 'root')  # without a holder, each zygote of another user has its own user namespace
@pytest.mark.parametrize('node', ['best'], indirect=True)
async def test_a_root_directory_that_pods_of_0_9_0_keep_gets_its_walls(node, word, shared_file, monkeypatch, tmp_path):
    releases.check_out('0.9.0', tmp_path / 'old', 'knode', 'kcore')
    contents = node.files._contents() | {'files': {'/etc/machine-id': 'old\n'}}
    script = f'ls /host/dev/shm | grep {word}; stat -c %a /host/etc/machine-id; cat /host/etc/machine-id'
    with monkeypatch.context() as patch:
        patch.setattr(zygote, 'SHIM_MAIN', tmp_path / 'old/knode/runtime/shim/__main__.py')
        patch.setattr(node.files, '_contents', lambda: contents)
        patch.setattr(node.files, '_write_etc', lambda: None)
        old = await node.pod()
        runs_on = await node.container(old, 'exec sleep 1000', node.host_path('/', '/host'))
        assert await node.ask(old, runs_on, script) == [word, '600', 'old']
        await node.files.make_directory('/run/kept')
        await node.driver._zygote.close()
    await node.restart_agent()
    pod = await node.pod(host_ipc=True)
    assert await node.output(f'{script}; ls -d /host/run/kept', node.host_path('/', '/host'), pod=pod) == [
        '644',
        'old',
        '/host/run/kept',
    ]
    assert await node.ask(old, runs_on, 'echo runs') == ['runs']


async def test_neither_a_container_nor_its_exec_reads_a_key_by_its_serial_number(node, key):
    read = f'print(ctypes.CDLL(None).syscall({SYSCALL_NUMBERS["keyctl"]}, {KEYCTL_READ}, {key}, None, None))'
    script = f'{os.path.realpath(sys.executable)} -ISc "import ctypes; {read}"'
    shown = [path for path in ('/usr', '/lib', '/lib64', sys.base_prefix) if os.path.exists(path)]
    mounts = [Mount(path, path, read_only=True) for path in map(os.path.normpath, shown)]
    pod = await node.pod()
    for privileged, length in ((True, '1'), (False, '-1')):
        assert await node.output(script, *mounts, pod=pod, privileged=privileged) == [length]
        idle = await node.container(pod, 'exec sleep 1000', *mounts, privileged=privileged)
        assert await node.ask(pod, idle, script) == [length]


@pytest.mark.parametrize('privileged', [False, True])
def test_a_container_leaves_the_session_keyring(word, privileged):
    def run():
        userns.enter(userns.best_user_id_mode())
        kernel.join_session_keyring(None)
        add_key(word, SESSION_KEYRING, 0x3F000000)  # only its possessors see it

        def is_possessed():
            return word in Path('/proc/keys').read_text()

        return is_possessed(), Fork(lambda: keyrings.leave(privileged=privileged) or is_possessed()).result()

    assert Fork(run).result() == (True, False)


def test_those_who_join_a_named_keyring_take_one_key_of_their_users_quota_together(word):
    def join():
        kernel.join_session_keyring(None)
        kernel.join_session_keyring(word.encode())
        return LIBC.syscall(SYSCALL_NUMBERS['keyctl'], KEYCTL_GET_KEYRING_ID, SESSION_KEYRING, 0)

    first, second = Fork(lambda: (join(), Fork(join).result())).result()
    assert first == second > 0


async def test_process_1_of_shared_processes_leads_a_debugger_to_no_file(node, word, tmp_path):
    (tmp_path / 'file').write_text(word)
    script = f'cat /proc/1/root{tmp_path}/file /proc/1/cwd/{"../" * 20}{tmp_path}/file'
    debugger = {'share_pids': True, 'add': ['SYS_PTRACE']}
    with_program = await node.pod()
    await node.start(with_program, 'sleep', '1000', share_pids=True)
    assert await node.output(script, pod=with_program, **debugger) == [word * 2]
    assert await node.output(script, **debugger) == []
    script = 'cat /proc/1/comm; ls /proc/1/fd | grep -c .; grep -E "^Cap(Prm|Eff)" /proc/1/status'
    assert await node.output(script, **debugger) == ['pause', '1', 'CapPrm:', '0' * 16, 'CapEff:', '0' * 16]


async def test_containers_that_share_processes_reach_each_other_and_no_program_outside(node, program):
    pod = await node.pod()
    other = await node.container(pod, share_pids=True)
    script = f'grep -qa marker /proc/{program.pid}/cmdline && echo outside; cat /proc/2/comm /proc/2/root/own'
    await node.ask(pod, other, 'echo file > /own')
    await until(lambda: Path(f'/proc/{other.pid}/comm').read_text() == 'sleep\n')
    assert await node.output(script, pod=pod, share_pids=True) == ['sleep', 'file']
    assert 'outside' in await node.output(script, pod=await node.pod(host_pids=True))


async def test_the_daemons_of_a_container_that_shares_processes_count_for_it_and_end_with_it(node):
    pod = await node.pod()
    stays = await node.container(pod, share_pids=True)
    script = '(setsid sh -c "sleep 1000 & sleep 1000; true" &); exec sleep 1000'
    ends = await node.container(pod, script, share_pids=True)
    [first_process] = set(host.children(pod.pid)) - {stays.pid, ends.pid}
    await until(
        lambda: usage.by_container(pod.pid, {ends.id: ends})[ends.id].processes == 4 and host.children(first_process)
    )
    os.kill(ends.pid, signal.SIGKILL)
    await until(lambda: not host.children(first_process))
    assert node.record(pod, stays.id).running


@pytest.mark.parametrize('victim', ['pause', 'container'])
async def test_a_shared_namespace_is_made_anew_after_its_end(node, victim):
    pod = await node.pod()
    first = await node.container(pod, share_pids=True)
    [first_process] = set(host.children(pod.pid)) - {first.pid}
    os.kill(first_process if victim == 'pause' else first.pid, signal.SIGKILL)
    await until(lambda: node.record(pod, first.id).finished_ns)
    assert await node.output('echo $$; cat /proc/1/comm', pod=pod, share_pids=True) == ['2', 'pause']


async def test_any_user_reads_the_files_of_the_nodes_etc(node):
    script = (
        'cat /host/etc/machine-id /host/var/lib/dbus/machine-id /host/etc/resolv.conf; grep -c " / " /host/etc/mtab'
    )
    found = await node.output(script, node.host_path('/', '/host'), user='70:70')
    assert found == ['1', '1', 'nameserver', '10.96.0.0', '1']


@pytest.mark.parametrize('away', [shutil.rmtree, lambda path: path.rename(path.with_name('old'))], ids=['rm', 'mv'])
async def test_a_mount_whose_source_was_replaced_serves_the_next_container(node, away):
    pod = await node.pod()
    mount = node.host_path('/dist', '/dist')
    await node.container(pod, 'exec sleep 1000', mount)
    away(node.dist)
    with pytest.raises(OSError, match=f'the mount of {node.dist} at /dist has failed: .*No such file'):
        await node.files.make_directory('/dist')
    node.dist.mkdir()
    (node.dist / 'new').touch()
    await node.files.prepare()
    shutil.rmtree(node.dist.with_name('old'), ignore_errors=True)
    assert await node.output('ls /dist', mount) == await node.output('ls /dist', mount, pod=pod) == ['new']
