"""Runs functions and commands under a tracer that has no privilege."""

import errno
import itertools
import os
import pickle
import shutil
import struct
import subprocess
import traceback
from pathlib import Path

from kcore.tracing import system
from knode.node.linux import host, kernel
from knode.runtime.tracer.handle import Tracer
from knode.runtime.tracer.settings import Settings

_numbers = itertools.count()


class Fork:
    """A function that runs in a child process."""

    def __init__(self, function):
        self._reading, writing = os.pipe()
        self.pid = os.fork()
        if self.pid == 0:
            try:
                os.setsid()
                host.write_all(writing, pickle.dumps((function(), '')))
            except BaseException:
                host.write_all(writing, pickle.dumps((None, traceback.format_exc())))
            finally:
                os._exit(0)
        os.close(writing)

    def result(self):
        data = host.read_all(self._reading)
        status = os.waitpid(self.pid, 0)[1]
        assert data, f'the process ended with {os.waitstatus_to_exitcode(status)}'
        value, problem = pickle.loads(data)
        assert not problem, problem
        return value


def start(tracer, name, settings, function):
    def entered():
        tracer.enter(name, settings)
        return function()

    return Fork(entered)


def traced(directory, layers, function, **settings):
    """The result of a function that is the first process of a new pod."""
    pod = directory / f'pod-{next(_numbers)}'
    settings.setdefault('upper', pod / 'upper')

    def supervise():
        system.call('capset', struct.pack('Ii', 0x20080522, 0), bytes(24))
        tracer = Tracer(pod)
        try:
            return start(tracer, 'main', Settings(layers, **settings), function).result()
        finally:
            tracer.close()

    return Fork(supervise).result()


def in_namespaces(function):
    """The result of a function that is process 1 of the kernel's own namespaces for processes and IPC."""

    def first():
        kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
        kernel.mount('proc', '/proc', 'proc')
        return function()

    def supervise():
        kernel.unshare(kernel.CLONE_NEWPID | kernel.CLONE_NEWIPC | kernel.CLONE_NEWNS)
        return Fork(first).result()

    return Fork(supervise).result()


def outcome(function, *arguments):
    """The result of a call, or the name of its error."""
    try:
        return function(*arguments)
    except OSError as e:
        return errno.errorcode[e.errno]


def shell(script):
    """The output and errors of a script."""
    command = ['/bin/sh', '-c', script]
    done = subprocess.run(command, env={'PATH': '/bin'}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    return done.stdout.decode()


def busybox_layer(directory: Path) -> Path:
    for name in ('bin', 'etc', 'tmp'):
        (directory / name).mkdir(parents=True)
    directory.chmod(0o755)
    (directory / 'tmp').chmod(0o1777)
    program = shutil.copy(shutil.which('busybox'), directory / 'bin')
    for name in set(subprocess.check_output([program, '--list'], text=True).split()) - {'busybox'}:
        (directory / 'bin' / name).symlink_to('/bin/busybox')
    (directory / 'etc/passwd').write_text('root:x:0:0::/:/bin/sh\napp:x:70:71::/:/bin/sh\n')
    (directory / 'etc/group').write_text('root:x:0:\napp:x:71:\nstaff:x:50:app\n')
    return directory


def fingerprint(*directories):
    """Differs after any change of a file in the directories."""
    return {path: path.lstat().st_ctime_ns for top in directories for path in (top, *top.rglob('*'))}
