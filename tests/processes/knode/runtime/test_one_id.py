"""With one user id, a container is refused what the kernel refuses it with real ids."""

import os
import signal
import struct
from dataclasses import replace

import pytest

from knode.images.layers import roots
from knode.localvolumes import operations
from knode.node.linux.userns import UserIdMode
from knode.runtime.driver import ContainerSpec, Mount
from knode.runtime.shim.permissions import mounts
from knode.runtime.tracer.filesystem.layers import UNKNOWN_OWNER
from tests.lab.waiting import until
from tests.support.knode.runtime.one_id import PYTHON, Pod, driver_with, image_layer
from tests.support.paths import ROOT

pytestmark = pytest.mark.needs('userns', 'busybox')

BESIDE_KERNEL = pytest.mark.parametrize(
    'ids', [UserIdMode.SINGLE, pytest.param(UserIdMode.ROOT, marks=[pytest.mark.needs('root'), pytest.mark.repetition])]
)
TRY = 'try() { for c; do (eval "$c") >/dev/null 2>&1 && echo "$c"; done; }; '
"""Defines a function that prints those of its commands that succeed."""
OUTCOME = """
import errno, os, sys
def outcome(function, *arguments):
    try:
        function(*arguments)
    except OSError as e:
        return errno.errorcode[e.errno]
    return 'ok'
"""


def trying(*commands):
    return TRY + 'try ' + ' '.join(f"'{command}'" for command in commands)


ALLOWED = (
    'cat /etc/passwd',
    'echo >>/app/config',
    'mkdir /app/d && ln -s d /app/l && mv /app/l /app/d && rm -r /app/d',
    'touch /tmp/own && chmod 400 /tmp/own && chgrp staff /tmp/own && ln /tmp/own /tmp/again && rm /tmp/own',
    'mkfifo /tmp/pipe && exec 3<>/tmp/pipe && test -O /proc/self/fd/3 && chmod 600 /tmp/pipe',
    'cd /staff && touch ../staff/new && test $(stat -c %u:%g new) = 70:50',
    'cd /../.. && test -e tmp',
    'echo >/dev/null',
)
REFUSED = (
    'touch /bin/new',
    'cd /app && touch ../new',
    'touch /proc/self/root/bin/new',
    'mkdir /dev/new',
    'echo >>/etc/passwd',
    'exec 3</etc/passwd && echo >>/proc/self/fd/3',
    'test -w /etc/passwd',
    'rm /etc/passwd',
    'mv /etc/passwd /tmp',
    'chmod 666 /etc/passwd',
    'cat /etc/shadow',
    'cat /root/key',
    'cd /root',
    'stat -f /root/key',
    '/bin/only-root',
    'chown 0 /app/config',
    'chgrp 0 /app/config',
    'chmod 400 /app/config && echo >>/app/config',
    'chroot / true',
)


@BESIDE_KERNEL
async def test_a_user_of_an_image_gets_only_what_the_owners_and_modes_of_its_files_allow(pod):
    assert await pod.sh(trying(*ALLOWED, *REFUSED), user='app', seccomp=True) == [*ALLOWED]
    assert await pod.sh('id; stat -c "%u:%g %a" /etc/shadow /app; touch /bin/new; echo >/dev/stdout', user='app') == [
        'uid=70(app) gid=71(app) groups=50(staff),71(app)',
        '0:42 640',
        '70:71 755',
        'touch: /bin/new: Permission denied',
        '',
    ]
    assert pod.record().facts.user == {'uid': 70, 'gid': 71, 'supplementalGroups': [71, 50]}
    assert await pod.sh('touch /app/new', user='app', read_only_root=True) == ['touch: /app/new: Read-only file system']


@BESIDE_KERNEL
@pytest.mark.needs('gosu', 'util-linux')
@pytest.mark.parametrize('has_volume', [False, True], ids=['untraced root', 'traced root'])
async def test_an_entry_point_loses_the_rights_of_root_with_its_user(pod, has_volume):
    check = 'echo $(id -u) $(id -G) $(grep CapEff /proc/self/status); ' + trying(
        'touch /given/new', 'touch /kept/new', 'chroot / true'
    )
    (pod.layer / 'check').write_text(check)
    (pod.layer / 'check').chmod(0o644)
    script = """
        mkdir /given /kept; chown 70 /given
        gosu app sh /check
        /usr/bin/setpriv --reuid 9 --regid 8 --groups 7 sh /check
        su app -c 'id -u; kill 1 2>&- || echo spared; (echo >/dev/stdout) 2>&- || echo closed'
        id -u; touch /kept/by-root
    """
    nothing = f'CapEff: {0:016x}'
    assert await pod.sh(script, mounts=[pod.data] if has_volume else [], seccomp=True) == [
        *(f'70 71 50 {nothing}', 'touch /given/new', f'9 8 7 {nothing}'),
        *('70', 'spared', 'closed', '0'),
    ]


THREADS = f"""{OUTCOME}
import socket, subprocess, threading
os.seteuid(7)
print(os.getresuid(), outcome(os.mkdir, '/new'), outcome(os.chroot, '/'))
os.seteuid(0)
print(outcome(os.mkdir, '/new'), outcome(os.chroot, '/'))
switched = threading.Event()
def other():
    switched.wait()
    print(os.getuid(), outcome(os.mkdir, '/other'))
threading.Thread(target=other).start()
os.setgid(5), os.setuid(6)
print(outcome(os.setuid, 0), outcome(os.chown, '/new', 6, 5), subprocess.getoutput('id -u'))
switched.set()
"""


@BESIDE_KERNEL
async def test_a_passing_switch_and_one_of_a_process_with_threads_are_checked(pod):
    assert await pod.python(THREADS) == ['(0, 7, 0) EACCES EPERM', 'ok ok', 'EPERM EPERM 6', '6 EACCES']


ALONE = """
import ctypes, os, threading
def switch():
    ctypes.CDLL(None).syscall(105 if os.uname().machine == 'x86_64' else 146, 6)
    os.execv('/bin/sh', ['sh', '-c', 'id -u; touch /new 2>&- || echo refused'])
threading.Thread(target=switch).start()
"""


@BESIDE_KERNEL
async def test_a_thread_that_switches_alone_keeps_its_user_at_an_exec(pod):
    assert await pod.python(ALONE) == ['6', 'refused']


VANISHING = """
import ctypes, os, threading
def execute():
    switched.wait()
    os.execv('/bin/sh', ['sh', '-c', 'su app -c "stat -c %u /proc/1"; exec su app -c "id -u; touch /new"'])
switched = threading.Event()
threading.Thread(target=execute).start()
ctypes.CDLL(None).syscall(105 if os.uname().machine == 'x86_64' else 146, 6)
switched.set()
"""


@BESIDE_KERNEL
async def test_a_first_thread_that_switches_alone_loses_its_user_at_the_exec_of_another(pod):
    assert await pod.python(VANISHING) == ['0', '70', 'touch: /new: Permission denied']


SOCKETS = f"""{OUTCOME}
import socket, struct
def peer(connection):
    return struct.unpack('3i', connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
def connect(name):
    client = socket.socket(socket.AF_UNIX)
    client.connect(name)
    return client
closed = socket.create_server('/tmp/closed', family=socket.AF_UNIX)
listening, listens = os.pipe()
if (child := os.fork()) == 0:
    os.setgid(8), os.setuid(9)
    server = socket.create_server('/tmp/own', family=socket.AF_UNIX)
    os.chmod('/tmp/own', 0o700)
    print(os.stat('/tmp/own').st_uid, *(outcome(connect, name) for name in ('/tmp/closed', '/tmp/missing', '\\0none')))
    print(outcome(socket.socket(socket.AF_UNIX).bind, '/etc/new'), outcome(socket.socket(socket.AF_UNIX).bind, '/etc'))
    os.write(listens, b'.')
    connection = server.accept()[0]
    print(connection.recv(1) and peer(connection))
    sys.exit()
os.close(listens)
os.read(listening, 1)
client = connect('/tmp/own')
print(peer(client) == (child, 9, 8))
client.send(b'.')
os.wait()
"""


@BESIDE_KERNEL
async def test_a_unix_socket_has_an_owner_and_names_the_user_of_its_peer(pod):
    assert await pod.python(SOCKETS) == ['9 EACCES ENOENT ECONNREFUSED', 'EACCES EADDRINUSE', 'True', '(1, 0, 0)']


OPENS = f"""{OUTCOME}
import ctypes, resource, struct
libc = ctypes.CDLL(None, use_errno=True)
def openat2(directory, path, flags, mode):
    fd = libc.syscall(437, directory, path, struct.pack('3Q', flags, mode, 0x10), 24)  # RESOLVE_IN_ROOT
    return os.fstat(fd).st_uid if fd >= 0 else errno.errorcode[ctypes.get_errno()]
libc.prctl(4, 0)  # PR_SET_DUMPABLE
tmp = os.open('/tmp', os.O_PATH)
new = os.O_CREAT | os.O_EXCL | os.O_WRONLY
print(openat2(tmp, b'/a', new, 0o600), openat2(tmp, b'/a', os.O_RDONLY, 0))
print(openat2(os.open('/', os.O_PATH), b'a', new, 0))
unnamed = os.open('/tmp', os.O_TMPFILE | os.O_WRONLY, 0o440)
os.link(f'/proc/self/fd/{{unnamed}}', 'b', dst_dir_fd=tmp, follow_symlinks=True)
os.symlink('b', '/tmp/link')
found = os.stat('/tmp/link')
print(found.st_uid, oct(found.st_mode), os.fstat(os.open('/tmp/link', os.O_PATH | os.O_NOFOLLOW)).st_uid)
os.makedirs('/tmp/d/e')
print(outcome(os.rename, '/tmp/d', '/tmp/d/e/f'), outcome(os.setxattr, '/etc/passwd', 'user.a', b''))
print(os.listxattr('/tmp/a'), os.stat('/proc/thread-self/fd').st_uid in (0, 70), outcome(os.stat, '/proc/77'))
resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
print(openat2(tmp, b'c', new, 0o600))
"""


@BESIDE_KERNEL
async def test_every_way_to_create_a_file_gives_it_its_owner(pod):
    assert await pod.python(OPENS, user='app') == [
        '70 70',
        'EACCES',
        '70 0o100440 70',
        'EINVAL EACCES',
        '[] True ENOENT',
        'EMFILE',
    ]


@BESIDE_KERNEL
async def test_root_prepares_a_volume_for_a_later_user_who_gets_no_more_than_that(pod):
    prepare = 'cd /data; mkdir given kept; chown 70 given; cp -a /app copied; (umask 77; echo >secret); chmod 755 .'
    assert await pod.sh(prepare, mounts=[pod.data]) == []
    allowed = ('touch /data/given/new', 'echo >>/data/copied/config')
    refused = ('touch /data/kept/new', 'cat /data/secret', 'touch /data/new', 'chmod 777 /data')
    assert await pod.sh(trying(*allowed, *refused), user='app', mounts=[pod.data]) == [*allowed]
    assert await pod.sh(trying(*allowed), user='9', mounts=[pod.data]) == []
    assert await pod.sh(trying(*allowed), mounts=[pod.data], capabilities=[]) == [], 'nor has root without capabilities'
    assert pod.record().facts.refused_calls == ()


@BESIDE_KERNEL
async def test_fs_group_opens_a_volume_to_the_group(pod, ids):
    await pod.sh('mkdir -m 700 /data/db', mounts=[pod.data])
    operations.give_to_group(str(pod.volume), 2000, always=True, ids=ids)
    script = 'touch /data/db/new && stat -c %u:%g /data/db/new'
    assert await pod.sh(script, user='app', groups=[2000], mounts=[pod.data]) == ['70:2000']
    assert await pod.sh(script, user='app', mounts=[pod.data]) == ['touch: /data/db/new: Permission denied']
    assert await pod.sh('id -G', groups=[2000]) == ['0 2000']


async def test_a_secret_is_closed_by_its_mode_unless_the_user_has_its_group_or_owns_the_file(pod):
    (pod.volume / '..1').mkdir()
    for name in ('key', 'token'):
        (pod.volume / '..1' / name).touch(0o400)
        (pod.volume / name).symlink_to(f'..1/{name}')
    secret = Mount(str(pod.volume), '/secret', read_only=True)
    script = 'cd /secret; ' + trying('cat key', 'cat token')
    assert await pod.sh(script, user='app', mounts=[replace(secret, users=[('/token', 70)])]) == ['cat token']
    assert await pod.sh(script, user='app', groups=[5], mounts=[replace(secret, group=5)]) == ['cat key', 'cat token']


async def test_data_without_notes_stay_usable_and_the_container_says_that_it_relied_on_that(pod):
    (pod.volume / 'db').mkdir(0o700)
    (pod.volume / 'db/rows').touch(0o600)
    pod.volume.chmod(0o700)
    script = 'test -O /data/db && echo a >>/data/db/rows && chmod 750 /data/db && cat /data/db/rows'
    assert await pod.sh(script, user='app', mounts=[pod.data]) == ['a']
    await until(lambda: pod.record().facts.refused_calls == (UNKNOWN_OWNER,))


async def test_a_file_that_untraced_root_rewrites_stays_open_to_its_owner(pod):
    script = 'sed -i s/sh/bash/ /app/config; chown 0:0 /app; su app -c "cat /app/config; touch /app/new"'
    assert await pod.sh(script) == ['#!/bin/bash', 'touch: /app/new: Permission denied']


@BESIDE_KERNEL
@pytest.mark.needs('util-linux')
async def test_set_uid_programs_and_file_capabilities_work_unless_privileges_may_not_grow(pod):
    script = 'mkdir /data/bin; cp /usr/bin/id /usr/bin/grep /usr/bin/setpriv /data/bin; chmod 4755 /data/bin/[is]*'
    await pod.sh(script, mounts=[pod.data])
    raw = struct.pack('<5I', 0x02000001, 1 << 13, 0, 0, 0)
    await pod.python(f'import os; os.setxattr("/data/bin/grep", "security.capability", {raw!r})', mounts=[pod.data])
    script = '/data/bin/id -u; /data/bin/grep -c CapEff:.*2000 /proc/self/status'
    assert await pod.sh(script, user='app', mounts=[pod.data]) == ['0', '1']
    assert await pod.sh('/data/bin/setpriv --reuid 9 id -u', user='app', mounts=[pod.data]) == ['9']
    assert await pod.sh(script, user='app', mounts=[pod.data], no_new_privs=True) == ['70', '0']


@BESIDE_KERNEL
@pytest.mark.needs('util-linux')
async def test_the_kernel_knows_what_a_traced_process_keeps_and_gives_up(pod):
    keeping = '/usr/bin/setpriv --reuid 9 --inh-caps +sys_chroot --ambient-caps +sys_chroot chroot / id -u'
    nested = (
        '/usr/bin/unshare -U /usr/bin/setpriv --nnp id -u; /usr/bin/setpriv --nnp grep NoNewPrivs /proc/self/status'
    )
    assert await pod.sh(f'{keeping}; su app -c "{nested}"') == ['9', '65534', 'NoNewPrivs:\t1']


async def test_exec_is_checked_like_its_container_also_after_a_restart_of_the_agent(pod):
    container = await pod.idle('touch /tmp/own', user='app')
    await pod.driver.close()
    pod.driver = driver_with(UserIdMode.SINGLE)
    assert await pod.driver.recover(pod.handle, lambda: None)
    allowed = ('rm /tmp/own', 'kill -0 1', 'cat /proc/1/root/etc/passwd', 'test $(stat -c %u /proc/1) = 70')
    assert await pod.exec(container, trying(*allowed, 'touch /new')) == [*allowed]
    assert pod.record().facts.checks_permissions


TRAP = """
import ctypes, mmap
code = mmap.mmap(-1, 4096, prot=7)
code.write(bytes.fromhex('{}'))
ctypes.CFUNCTYPE(None)(ctypes.addressof(ctypes.c_char.from_buffer(code)))()
"""


@BESIDE_KERNEL
async def test_process_1_ends_with_a_fault_and_gets_only_the_signals_that_it_handles(pod):
    await pod.python('import ctypes, os; os.kill(1, 15); print("spared"); ctypes.string_at(1)', user='app')
    assert (pod.lines(), pod.record().signal) == (['spared'], signal.SIGSEGV)
    breakpoint_ = {'x86_64': 'cc', 'aarch64': '000020d4'}[os.uname().machine]
    await pod.python(TRAP.format(breakpoint_), user='app')
    assert pod.record().signal in {signal.SIGTRAP, signal.SIGKILL}


async def test_job_control_stops_a_traced_process(pod):
    script = 'sleep 600 & kill -STOP $!; until grep -q "State:.T" /proc/$!/status; do :; done; kill -9 $!; echo stopped'
    assert await pod.sh(script, user='app') == ['stopped']


RANDOM = f"""
import os, sys
sys.path.insert(0, {str(ROOT)!r})
from tests.support.tracer import operations
# The owner of a directory may search it if all others may. docs/run/containers.md lists that.
operations.MODES = [mode for mode in operations.MODES if mode != 0o077]
os.chroot('/top')
os.chdir('/')
print(*map(ascii, operations.Operations(int(sys.argv[1])).run(400)), sep='\\n')
"""


@pytest.mark.needs('root')
@pytest.mark.parametrize('seed', range(int(os.environ.get('TRACER_SEEDS', '3'))))
@pytest.mark.repetition('seed')
async def test_random_operations_of_changing_users_have_the_results_that_they_have_with_real_ids(tmp_path, seed):
    logs = []
    for ids in (UserIdMode.SINGLE, UserIdMode.ROOT):
        pod = await Pod(driver_with(ids), tmp_path / ids, image_layer(tmp_path / f'layer-{ids}', ids)).open()
        (pod.directory / 'sealed/a').mkdir(parents=True)
        sealed = Mount(f'{pod.directory}/sealed', '/top/sealed', read_only=True)
        volumes = [replace(pod.data, target='/top/volume'), sealed, Mount(str(ROOT), str(ROOT), read_only=True)]
        try:
            logs.append(await pod.output(PYTHON, '-ISBc', RANDOM, str(seed), mounts=volumes))
            assert pod.record().exit_code == 0, logs[-1]
        finally:
            await pod.driver.remove(pod.handle)
            await pod.driver.close()
    assert logs[0] == logs[1]


EDGES = f"""{OUTCOME}
import ctypes, signal, socket, struct, subprocess
libc = ctypes.CDLL(None, use_errno=True)
def call(name, *arguments):
    return errno.errorcode[ctypes.get_errno()] if getattr(libc, name)(*arguments) else 'ok'
root = os.open('/', os.O_PATH)
print(call('fchownat', root, b'missing', 1, 1, 0), call('fchownat', root, b'etc', 9, 9, 0))
other = subprocess.Popen(['sleep', '600'])
os.setuid(9)
print(os.stat('/etc').st_uid, outcome(os.kill, other.pid, 0), outcome(os.kill, 777, 0), outcome(os.kill, 0, 0))
print(outcome(os.execv, '/tmp', ['x']), outcome(os.fstat, 77), call('capset', struct.pack('Ii', 1, 0), None))
ours, theirs = socket.socketpair()
print(call('getsockopt', 77, 1, 17, None, None), len(ours.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 4)))
print(outcome(socket.socket(socket.AF_UNIX).connect, '/bin'), outcome(os.stat, '/proc/self/task/777/cwd'))
print(outcome(os.stat, f'/proc/{{other.pid}}/root'), call('faccessat', os.open('/proc/self', 0), b'sys', 0, 0))
os.symlink('nowhere', '/tmp/link')
link = os.open('/tmp/link', os.O_PATH | os.O_NOFOLLOW)
os.unlink('/tmp/link')
print(outcome(os.fstat, link), 'Uid:\\t9\\t9' in open('/proc/thread-self/status').read())
"""


@BESIDE_KERNEL
async def test_calls_with_bad_arguments_and_for_other_processes_fail_as_in_the_kernel(pod):
    assert await pod.python(EDGES) == [
        'ENOENT ok',
        '9 EPERM ESRCH ok',
        'EACCES EBADF EINVAL',
        'EBADF 4',
        'EACCES ENOENT',
        'EACCES ENOENT',
        'ok True',
    ]


async def test_a_pod_in_the_machines_pid_namespace_is_checked_and_also_runs_programs_of_the_machine(pod, tmp_path):
    shared = await Pod(pod.driver, tmp_path / 'shared', pod.layer).open(host_pids=True)
    try:
        script = 'su app -c \'grep -c "Uid:.70" /proc/self/status; kill -0 $$ && touch /new\''
        assert await shared.sh(script) == ['1', 'touch: /new: Permission denied']
        spec = ContainerSpec(
            'host', 'host', 0, ['/bin/true'], {}, '/', f'{tmp_path}/log', staging=f'{tmp_path}/staging'
        )
        await pod.driver.start(shared.handle, spec)
        record = await shared.ended('host')
        assert (record.reason, record.facts.checks_permissions) == ('Completed', False)
    finally:
        await pod.driver.remove(shared.handle)


def test_the_tracer_reads_the_owner_that_the_unpacking_of_an_image_notes():
    assert mounts.OWNER == roots.OWNER
