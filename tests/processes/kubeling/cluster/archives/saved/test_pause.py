"""Pods are stopped while their volumes are read, and go on whatever happens to the command."""

import os
import signal
import subprocess
import sys

import psutil
import pytest

from kcore.env import Env
from knode.localvolumes.pause import is_paused, resume_abandoned
from tests.lab.waiting import until_sync
from tests.support.paths import ROOT
from tests.support.pods import pod_directory

SAVER = """
import os, sys
from pathlib import Path
from kcore.env import Env
from kubeling.cluster.archives.saved.pause import while_paused

def work():
    print(os.getpid(), flush=True)
    sys.stdin.readline()

for line in sys.stdin:
    if not (command := os.fork()):
        os.setsid()
        try:
            while_paused([Path(line.strip())], ['/volume'], work, Env.real())
        finally:
            os._exit(0)
    os.waitpid(command, 0)
    print('ended', flush=True)
"""


@pytest.fixture(scope='module')
def saver():
    """For each node's directory that it reads, a command pauses that node's pod until it reads another line."""
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, '-u', '-c', SAVER], cwd=ROOT, stdin=pipe, stdout=pipe, bufsize=0) as process:
        yield process


@pytest.mark.parametrize('fate', ['ends', 'is stopped', 'is killed', 'loses its child', 'is killed with its child'])
def test_pods_go_on_when_the_command(saver, tmp_path, fate):
    script = '(sleep 600 & sleep 600 & wait) & wait'
    with subprocess.Popen(['sh', '-c', script], start_new_session=True) as started:
        try:
            shim = psutil.Process(started.pid)
            *pod, halted = until_sync(lambda: shim.children(recursive=True), lambda found: len(found) == 3)
            halted.suspend()
            until_sync(lambda: halted.status() == 'stopped')
            directory = pod_directory(tmp_path, shim.pid, '/volume')
            saver.stdin.write(f'{tmp_path}\n'.encode())
            child = psutil.Process(int(saver.stdout.readline()))
            command = child.parent()
            until_sync(lambda: {process.status() for process in pod} == {'stopped'})
            assert shim.status() != 'stopped'
            assert is_paused(directory, Env.real())
            assert not resume_abandoned(tmp_path, Env.real())
            if fate == 'is killed with its child':
                for process in (command, child):
                    process.suspend()
                until_sync(lambda: command.status() == child.status() == 'stopped')
                for process in (child, command):
                    process.kill()
                until_sync(lambda: resume_abandoned(tmp_path, Env.real()))
            elif fate in {'is killed', 'loses its child'}:
                os.killpg((command if fate == 'is killed' else child).pid, signal.SIGKILL)
            else:
                os.killpg(command.pid, signal.SIGSTOP if fate == 'is stopped' else signal.SIGCONT)
                saver.stdin.write(b'\n')
            until_sync(lambda: 'stopped' not in {process.status() for process in pod})
            if fate == 'is stopped':
                command.resume()
            assert saver.stdout.readline() == b'ended\n'
            assert halted.status() == 'stopped', 'it was stopped before'
        finally:
            os.killpg(started.pid, signal.SIGKILL)


LATE_SIGNAL = """
import _thread, functools, operator, os, signal, sys
from pathlib import Path
from kcore.env import Env
from kubeling.cluster.archives.saved.pause import while_paused

steps = functools.partial(_thread.interrupt_main, signal.SIGTERM), functools.partial(os.read, 0, 1)
# No handler runs between the steps.
while_paused([Path(sys.argv[1])], ['/volume'], lambda: list(map(operator.call, steps)), Env.real())
"""


def test_a_signal_that_arrives_just_before_a_blocking_call_ends_the_work(tmp_path):
    pipe = subprocess.PIPE
    with subprocess.Popen(['sleep', '600']) as shim:
        pod_directory(tmp_path, shim.pid, '/volume')
        with subprocess.Popen(
            [sys.executable, '-c', LATE_SIGNAL, tmp_path], cwd=ROOT, stdin=pipe, stderr=pipe
        ) as command:
            try:
                assert command.wait(30) == 1
            finally:
                shim.kill()
                command.stdin.close()
            assert b'was killed' in command.stderr.read()
