"""The real child processes behind `Env`."""

import subprocess
import sys

import pytest

from kcore.env import Env

pytestmark = pytest.mark.both_loops

ENV = Env.real()


async def test_a_child_reports_its_exit_code_and_its_signal() -> None:
    child = await ENV.processes.spawn([sys.executable, '-c', 'raise SystemExit(3)'])
    assert await child.wait() == 3
    sleeper = await ENV.processes.spawn([sys.executable, '-c', 'import time; time.sleep(60)'])
    sleeper.signal(9)
    assert await sleeper.wait() == -9


async def test_a_missing_binary_is_an_error() -> None:
    with pytest.raises(FileNotFoundError):
        await ENV.processes.spawn(['/nowhere/at/all'])


def test_a_forked_child_that_closed_its_descriptors_reads_its_own_run_queue():
    program = """
import os
from kcore.env.processes import run_queue_s
run_queue_s()
if not os.fork():
    os.closerange(3, 100)
    os.pipe()
    print(run_queue_s() >= 0, flush=True)
"""
    done = subprocess.run([sys.executable, '-c', program], capture_output=True, text=True, check=True)
    assert done.stdout == 'True\n', done.stderr
