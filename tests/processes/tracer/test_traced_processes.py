"""Programs, threads and signals under the tracer, and the life of its containers."""

import contextlib
import ctypes
import errno
import mmap
import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from kcore import linux
from kcore.tracing import system
from kcore.tracing.stops import CallStops
from kcore.tracing.syscalls import SYSCALL_NUMBERS
from knode.node.linux import host, kernel
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.loader import launcher
from knode.runtime.tracer.processes.machine import NETLINK_AUDIT
from knode.runtime.tracer.settings import Mount, Settings
from knode.runtime.tracer.threads import PodThread
from tests.support.tracer.running import Fork, in_namespaces, shell, start, traced

pytestmark = pytest.mark.needs('busybox')


def error_of(function, *arguments):
    try:
        function(*arguments)
    except OSError as e:
        return errno.errorcode[e.errno]
    return ''


def test_a_dynamic_program_gets_the_loader_of_the_image(tmp_path, layer):
    needed = re.findall(r'/\S+', subprocess.check_output(['ldd', '/bin/cat'], text=True))
    for path in needed:
        copy = tmp_path / 'libraries' / path.lstrip('/')
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    (tmp_path / 'program').mkdir()
    shutil.copy('/bin/cat', tmp_path / 'program')

    def run():
        return shell('/cat /proc/self/comm /proc/self/cmdline')

    assert 'not found' in traced(tmp_path, [tmp_path / 'program', layer], run)
    out = traced(tmp_path, [tmp_path / 'program', tmp_path / 'libraries', layer], run)
    assert out == 'cat\n/cat\0/proc/self/comm\0/proc/self/cmdline\0'


def test_the_kernels_copies_of_the_auxiliary_vector_describe_the_program(tmp_path):
    """Rust's coreutils choose their command by the AT_EXECFN of these copies."""
    script = """if True:
        import ctypes, struct
        AT_EXECFN = 31
        copies = [open('/proc/self/auxv', 'rb').read()]
        buffer = ctypes.create_string_buffer(1024)
        if ctypes.CDLL(None).prctl(0x41555856, buffer, 1024, 0, 0) > 0:  # PR_GET_AUXV, since Linux 6.4
            copies.append(buffer.raw)
        print(*{ctypes.string_at(dict(struct.iter_unpack('2Q', copy))[AT_EXECFN]).decode() for copy in copies})
    """
    out = traced(tmp_path, [], lambda: subprocess.check_output([sys.executable, '-Sc', script], text=True))
    assert out.split() == [sys.executable]


def test_a_set_id_program_is_told_to_distrust_its_environment(inside):
    at_secure = 23
    script = """
        cp /bin/busybox /tmp/od; chown 9 /tmp/od; chmod 4755 /tmp/od
        for od in /bin/od /tmp/od; do $od -v -An -tu8 /proc/self/auxv; done
    """
    entries = [line.split() for line in inside(lambda: shell(script), owners=True).splitlines()]
    assert [value for key, value in entries if int(key) == at_secure] == ['0', '1']


def test_a_script_may_be_the_interpreter_of_a_script_with_many_arguments(inside):
    script = r"""
        printf '#!/bin/sh\necho "$0,$1,$2,$3,$#"' >inner; printf '#! /inner a b \n' >outer; chmod +x inner outer
        ./outer x; ./outer $(seq 5000)
    """
    assert inside(lambda: shell(script)) == '/inner,a b,./outer,x,3\n/inner,a b,./outer,1,5002\n'


def test_a_file_that_is_no_program_is_refused_as_by_the_kernel(inside):
    def run():
        files = {
            '/text': b'text',
            '/cut': Path('/bin/busybox').read_bytes()[:80],
            '/loop': b'#!/loop',
            '/lost': b'#!/x',
        }
        for path, content in files.items():
            host.replace_file(path, content, mode=0o755, sync=False)
        return [error_of(os.execv, path, ['x']) for path in (*files, '/etc', '/etc/passwd')]

    assert inside(run) == ['ENOEXEC', 'ENOEXEC', 'ELOOP', 'ENOENT', 'EACCES', 'EACCES']


def test_any_thread_may_run_a_program_that_has_no_name(inside):
    def replace():
        fd = linux.memory_file('program')
        os.write(fd, Path('/bin/busybox').read_bytes())
        threading.Thread(target=os.execve, args=(fd, ['sh', '-c', 'exit 7'], {})).start()
        threading.Event().wait()

    assert inside(lambda: os.waitstatus_to_exitcode(os.waitpid(Fork(replace).pid, 0)[1])) == 7


@pytest.mark.parametrize('second_stop', [False, True], ids=['as on this machine', 'as on aarch64'])
def test_a_waiting_open_keeps_its_path_through_signals_and_job_control(inside, monkeypatch, second_stop):
    if second_stop:
        monkeypatch.setattr(launcher, 'RESTORING', range(0))

    def run():
        os.mkfifo('/pipe')
        signal.signal(signal.SIGUSR1, lambda *_: None)
        signal.siginterrupt(signal.SIGUSR1, False)
        reader = Fork(Path('/pipe').read_bytes)
        for _ in range(20):
            while host.read_file(f'/proc/{reader.pid}/stat').rpartition(b') ')[2][:1] not in b'SZ':
                os.sched_yield()
            os.kill(reader.pid, signal.SIGUSR1)
            os.kill(reader.pid, signal.SIGSTOP)
            assert os.WIFSTOPPED(os.waitpid(reader.pid, os.WUNTRACED)[1])
            os.kill(reader.pid, signal.SIGCONT)
        Path('/pipe').write_bytes(b'text')
        return reader.result()

    assert inside(run) == b'text'


def test_a_child_whose_parent_is_killed_in_the_fork_does_not_stay_stopped(inside, monkeypatch):
    other_thread = PodThread.other_thread

    def killed_before_its_report(t):
        if t.tid != t.container.first:
            os.kill(t.tid, signal.SIGKILL)
        return other_thread(t)

    def run():
        reading, writing = os.pipe()
        Fork(os.fork)
        os.close(writing)
        return bool(select.select([reading], [], [], 20)[0])  # the pipe ends with the last of the two

    monkeypatch.setattr(PodThread, 'other_thread', killed_before_its_report)
    assert inside(run)


def test_processes_that_stop_all_the_time_do_not_starve_an_older_one(inside, monkeypatch):
    rounds = 100_000
    at_filter = CallStops.at_filter

    def slower_than_its_threads(stops, t):
        at_filter(stops, t)
        if t.call == 'getegid':
            os.waitid(os.P_PID, t.tid, os.WEXITED | os.WSTOPPED | os.WNOWAIT)

    def run():
        served = mmap.mmap(-1, 1)
        started, tell = os.pipe()

        def keep_stopping():
            os.write(tell, b'.')
            for _ in range(rounds):
                os.getegid()
                if served[0]:
                    return True
            return False

        younger = Fork(keep_stopping)
        os.read(started, 1)
        for _ in range(5):
            os.getuid()
        served[0] = 1
        return younger.result()

    monkeypatch.setattr(CallStops, 'at_filter', slower_than_its_threads)
    assert inside(run)


def test_threads_create_a_file_that_others_keep_removing(inside):
    def churn(errors):
        for _ in range(100):
            errors.add(error_of(host.make_file, '/tmp/lock', 0o644))
            with contextlib.suppress(FileNotFoundError):
                os.unlink('/tmp/lock')

    def run():
        errors = set()
        threads = [threading.Thread(target=churn, args=[errors]) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        return errors, os.listdir('/tmp')

    assert inside(run) == ({''}, [])


def test_a_process_that_clears_its_dumpable_flag_keeps_its_files(inside):
    def run():
        assert host.prctl(host.PR_SET_DUMPABLE, 0)
        return Fork(lambda: sorted(os.listdir('/etc'))).result()

    assert inside(run) == ['group', 'passwd']


def test_root_finds_no_audit_log_that_would_refuse_the_records_of_sshd(inside):
    assert (
        inside(lambda: error_of(socket.socket, socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_AUDIT)) == 'EPROTONOSUPPORT'
    )


def test_calls_that_would_pass_the_tracer_are_missing(inside):
    def run():
        numbers = (SYSCALL_NUMBERS['io_uring_setup'], 469)  # the last is file_setattr
        return {(system.syscall(number, -1, None, None, None), ctypes.get_errno()) for number in numbers}

    assert inside(run) == {(-1, errno.ENOSYS)}


def test_an_exec_shares_the_files_and_ends_with_the_first_process(tmp_path, layer):
    ready, tell = os.pipe()

    def wait():
        Path('/tmp/note').write_text('shared')
        os.write(tell, b'.')
        signal.pause()

    with contextlib.closing(Tracer(tmp_path)) as tracer:
        first = start(tracer, 'main', Settings([layer], tmp_path / 'upper'), wait)
        os.read(ready, 1)
        out = start(tracer, 'main', None, lambda: shell('hostname a; hostname b; cat /tmp/note')).result()
        assert out.endswith('Operation not permitted\nshared')
        assert tracer.read_reports() == [('main', 'sethostname')]
        second = start(tracer, 'main', None, wait)
        os.read(ready, 1)
        os.kill(first.pid, signal.SIGKILL)
        for process in first, second:
            with pytest.raises(AssertionError, match='ended with -9'):
                process.result()
        with pytest.raises(AssertionError, match='container not running'):
            start(tracer, 'main', None, wait).result()
    os.close(ready)
    os.close(tell)


def test_a_mount_that_cannot_be_made_fails_the_start(inside, tmp_path):
    with pytest.raises(AssertionError, match='mount path "/etc/passwd": not a directory'):
        inside(os.getpid, mounts=[Mount(str(tmp_path), '/etc/passwd')])


@pytest.mark.needs('root')
@pytest.mark.parametrize('guarded', [False, True])
def test_a_tracer_that_has_all_capabilities_still_lends_its_files(tmp_path, layer, guarded):
    script = 'cp /bin/busybox /tmp/head; /tmp/head -c 9 /proc/mounts'
    with contextlib.closing(Tracer(tmp_path, guarded=guarded)) as tracer:
        out = start(tracer, 'main', Settings([layer], tmp_path / 'upper'), lambda: shell(script)).result()
    assert out == 'overlay /'


@pytest.mark.needs('root', 'userns')
def test_what_docker_mounts_read_only_in_proc_is_listed_once_and_as_read_only(inside):
    def as_in_docker():
        for path in ('/proc/fs', '/proc/sys'):
            kernel.mount(path, path, flags=kernel.MS_BIND)
            kernel.set_read_only(path, value=True, recursive=False)
        return inside(lambda: shell('grep -E " /proc(/fs|/sys)? " /proc/mounts | cut -d" " -f2,4'))

    listed = sorted(in_namespaces(as_in_docker).splitlines())
    assert listed == ['/proc rw,relatime', '/proc/fs ro,relatime', '/proc/sys ro,relatime']
