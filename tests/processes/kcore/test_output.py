"""A program goes on when its output is lost, and can learn that it was."""

import errno
import os
import pty
import subprocess
import sys

import pytest

PROGRAM = """
import sys
from kcore import output
output.outlive_readers()
{before}
for n in range(20_000):
    print(n)
    print(n, file=sys.stderr) if n < 3 else None
sys.exit(output.loss().errno)
"""


def closed_terminal():
    window, terminal = pty.openpty()
    os.close(window)
    return terminal


def pipe_without_reader():
    reading, writing = os.pipe()
    os.close(reading)
    return writing


def full_disk():
    return os.open('/dev/full', os.O_WRONLY)


LOSSES = [(closed_terminal, errno.EIO), (pipe_without_reader, errno.EPIPE), (full_disk, errno.ENOSPC)]


@pytest.mark.parametrize(('lost', 'number'), LOSSES)
def test_a_program_reaches_its_end_and_learns_why_its_output_was_lost(lost, number):
    with open(lost(), 'wb') as out:
        done = subprocess.run([sys.executable, '-c', PROGRAM.format(before='')], stdout=out, stderr=out, check=False)
    assert done.returncode == number


def test_a_program_that_only_prints_gets_the_error_once():
    argv = [sys.executable, '-c', PROGRAM.format(before='output.require_reader()')]
    with open(pipe_without_reader(), 'wb') as out:
        done = subprocess.run(argv, stdout=out, stderr=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 1, done.stderr
    assert done.stderr.count('kcore.output.Lost') == 1, done.stderr
