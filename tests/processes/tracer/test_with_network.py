"""A command that has a traced pod's network, but the user, the files and the processes of its caller."""

import contextlib
import json
import os
import socket
import sys

import pytest

from knode.runtime.door.commands import run_with_network
from tests.support.tracer.networked import NETWORK, POD, enter_new_machine, udp
from tests.support.tracer.running import Fork, outcome

pytestmark = pytest.mark.needs('root', 'userns')


@pytest.fixture
def exit_code(tmp_path):
    """Runs a function as the command. It sees the file `cover` at `covered`, and `errors` gets its stderr."""
    for name in ('cover', 'covered'):
        (tmp_path / name).write_text(name)
    covers = {str(tmp_path / 'covered'): str(tmp_path / 'cover')}

    def wait(pid):
        return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])

    def call(start):
        enter_new_machine()
        os.chdir(tmp_path)
        server = socket.socket(socket.AF_UNIX)
        server.bind('\0of-machine')
        server.listen()
        with open('errors', 'w', buffering=1) as errors, contextlib.redirect_stderr(errors):
            return run_with_network(str(tmp_path / 'tracer'), NETWORK, covers, start, wait)

    return lambda start: Fork(lambda: call(start)).result()


def test_the_command_has_the_pods_address_and_the_covers_and_all_else_of_its_caller(exit_code, tmp_path):
    caller = os.getpid()

    def surroundings():
        return [socket.gethostname(), os.getuid(), os.getgroups(), outcome(os.kill, caller, 0), os.getpgid(caller)]

    def start():
        covered = tmp_path / 'covered'
        seen = [udp(POD).getsockname()[0], covered.read_text(), outcome(covered.write_text, ''), os.getcwd()]
        (tmp_path / 'seen').write_text(json.dumps([seen, surroundings()]))
        sys.exit(7)

    assert exit_code(start) == 7
    assert json.loads((tmp_path / 'seen').read_text()) == [[POD, 'cover', 'EROFS', str(tmp_path)], surroundings()]
    assert (tmp_path / 'covered').read_text() == 'covered'


def test_the_command_reaches_the_abstract_sockets_of_the_machine(exit_code):
    assert exit_code(lambda: sys.exit(socket.socket(socket.AF_UNIX).connect_ex('\0of-machine'))) == 0


def test_a_command_that_exits_with_a_text_fails(exit_code):
    assert exit_code(lambda: sys.exit('a text')) == 1


def test_a_command_that_cannot_start_fails_and_says_why(exit_code, tmp_path):
    assert exit_code(lambda: os.execv(tmp_path / 'missing', ['missing'])) == 1
    assert (tmp_path / 'errors').read_text() == 'cannot start the command under a tracer: No such file or directory\n'
