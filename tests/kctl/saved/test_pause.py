"""Pods are stopped while their volumes are read, and go on whatever happens to the command."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import psutil
import pytest

from scripts.lab.localcluster import ROOT
from tests.support.waiting import until_sync

SAVER = """
import os, sys, psutil
from kcore.env import Env
from kctl.saved.pause import while_paused

def work():
    print(os.getpid(), flush=True)
    sys.stdin.readline()

for line in sys.stdin:
    if not (command := os.fork()):
        os.setsid()
        try:
            while_paused([psutil.Process(int(line))], work, Env.real())
        finally:
            os._exit(0)
    os.waitpid(command, 0)
    print('ended', flush=True)
"""


@pytest.fixture(scope='module')
def saver():
    """For each pid that it reads, a command pauses that process's descendants until it reads another line."""
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, '-u', '-c', SAVER], cwd=ROOT, stdin=pipe, stdout=pipe, bufsize=0) as process:
        yield process


@pytest.mark.parametrize('fate', ['ends', 'is stopped', 'is killed', 'loses its child'])
def test_pods_go_on_when_the_command(saver, fate):
    script = '(sleep 600 & sleep 600 & wait) & wait'
    with subprocess.Popen(['sh', '-c', script], start_new_session=True) as started:
        try:
            shim = psutil.Process(started.pid)
            *pod, halted = until_sync(lambda: shim.children(recursive=True), lambda found: len(found) == 3)
            halted.suspend()
            until_sync(lambda: halted.status() == 'stopped')
            saver.stdin.write(b'%d\n' % shim.pid)
            command = (child := psutil.Process(int(saver.stdout.readline()))).parent()
            until_sync(lambda: {process.status() for process in pod} == {'stopped'})
            assert shim.status() != 'stopped'
            if fate in {'is killed', 'loses its child'}:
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
import _thread, functools, operator, os, signal, psutil
from kcore.env import Env
from kctl.saved.pause import while_paused

steps = functools.partial(_thread.interrupt_main, signal.SIGTERM), functools.partial(os.read, 0, 1)
while_paused([psutil.Process()], lambda: list(map(operator.call, steps)), Env.real())  # no handler runs between them
"""


def test_a_signal_that_arrives_just_before_a_blocking_call_ends_the_work():
    pipe = subprocess.PIPE
    with subprocess.Popen(['sleep', '600']) as shim:
        script = LATE_SIGNAL.replace('Process()', f'Process({shim.pid})')
        with subprocess.Popen([sys.executable, '-c', script], cwd=ROOT, stdin=pipe, stderr=pipe) as command:
            try:
                assert command.wait(30) == 1
            finally:
                shim.kill()
                command.stdin.close()
            assert b'was killed' in command.stderr.read()
