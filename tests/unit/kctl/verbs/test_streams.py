"""The channels, the terminal and the exit code of a program in a container, and `kctl cp` on top of them."""

import io
import json
import os
import select
import signal
import sys
import tarfile
import termios
from types import SimpleNamespace

import pytest

from kclient.blocking.errors import CommandError, Unreachable
from kctl.main import main
from kctl.verbs.lib.session import Session
from kctl.verbs.lib.streams import PROTOCOLS, Streams, connect

POD = {'metadata': {'name': 'p', 'namespace': 'default'}, 'spec': {'containers': [{'name': 'c'}]}}
SUCCESS = b'\3{"status": "Success"}'


def exited(code):
    causes = [{'reason': 'Other', 'message': '9'}, {'reason': 'ExitCode', 'message': str(code)}]
    return b'\3' + json.dumps({'status': 'Failure', 'details': {'causes': causes}}).encode()


class Connection:
    """A WebSocket on which one of `messages` arrives in each turn. An empty one is a turn without any."""

    def __init__(self):
        self.protocol = PROTOCOLS[0]
        self.can_send = True
        self.has_input = True
        """Whether standard input is readable."""
        self.messages = []
        self.sent = []
        self.params = {}

    def open(self, http, path, params, protocols):
        self.params = params
        return self

    @property
    def is_open(self):
        return bool(self.messages)

    def wait(self, *others):
        return select.select(others, [], [], 0)[0] if self.has_input else []

    def arrived(self):
        if isinstance(self.messages[0], Exception):
            raise self.messages[0]
        return [self.messages.pop(0)]

    def send(self, message):
        self.sent.append(message)

    def close(self):
        self.messages.clear()


@pytest.fixture
def connection(monkeypatch):
    made = Connection()
    monkeypatch.setattr('kctl.verbs.lib.streams.WebSocket', made.open)
    monkeypatch.setattr(Session, 'http', SimpleNamespace(get=lambda path: POD))
    monkeypatch.setattr(Session, 'namespace', 'default')
    return made


@pytest.fixture
def typed(tmp_path, monkeypatch):
    (tmp_path / 'input').write_text('typed')
    with (tmp_path / 'input').open() as stdin:
        monkeypatch.setattr(sys, 'stdin', stdin)
        yield


def run(**streams):
    return connect(Session(), POD, 'c', Streams(**streams), ['sh'])


def test_output_and_errors_stay_apart_and_the_exit_code_is_the_programs(connection, capfd):
    connection.messages = [b'\1out', b'\2err', b'\4unknown', b'\1put', exited(7)]
    assert run() == 7
    assert capfd.readouterr() == ('output', 'err')
    assert connection.params.keys() & {'tty', 'stderr'} == {'stderr'}
    assert connection.sent == []


@pytest.mark.parametrize(
    ('status', 'error'), [({'message': 'no such file'}, 'no such file'), ({}, 'the command could not be run')]
)
def test_a_failure_without_an_exit_code_is_an_error(connection, status, error):
    connection.messages = [b'\3' + json.dumps({'status': 'Failure', **status}).encode()]
    with pytest.raises(CommandError, match=f'^{error}$'):
        run()


@pytest.mark.usefixtures('typed')
@pytest.mark.parametrize(
    ('state', 'sent'),
    [
        ({}, [b'\0typed', b'\xff\0']),
        ({'protocol': PROTOCOLS[1]}, [b'\0typed']),
        ({'can_send': False}, []),
        ({'has_input': False}, []),
    ],
    ids=['v5 announces the end once', 'v4 cannot announce it', 'the server does not read', 'nothing is typed'],
)
def test_standard_input_is_sent_when_both_ends_are_ready(connection, state, sent):
    vars(connection).update(state, messages=[b'', b'', b'', SUCCESS])
    assert run(stdin=True) == 0
    assert connection.sent == sent


def test_a_function_can_stand_in_for_standard_input(connection):
    connection.messages = [b'', b'', SUCCESS]
    assert run(stdin=True, read=[b'', b'piece'].pop) == 0
    assert connection.sent == [b'\0piece', b'\xff\0']


@pytest.fixture
def terminal(monkeypatch):
    outer, inner = os.openpty()
    with open(outer, 'rb'), open(inner) as opened:
        monkeypatch.setattr(sys, 'stdin', opened)
        yield opened


def echoes(terminal):
    return bool(termios.tcgetattr(terminal)[3] & termios.ECHO)


def test_a_terminal_is_raw_until_the_program_ends(connection, terminal):
    seen = []
    connection.messages = [b'\1$ ', SUCCESS]
    assert run(tty=True, write=lambda _: seen.append(echoes(terminal))) == 0
    assert [*seen, echoes(terminal)] == [False, True]
    assert connection.params.keys() & {'tty', 'stderr'} == {'tty'}


@pytest.mark.parametrize(('first', 'told'), [((30, 100), (30, 100)), ((0, 0), (24, 80))])
def test_a_terminal_tells_each_of_its_sizes_once(connection, terminal, monkeypatch, first, told):
    def grow(_):
        termios.tcsetwinsize(terminal, (50, 160))
        signal.raise_signal(signal.SIGWINCH)

    monkeypatch.setenv('COLUMNS', '7')  # a shell may export it, and it does not follow the window
    termios.tcsetwinsize(terminal, first)
    handler = signal.getsignal(signal.SIGWINCH)
    connection.messages = [b'', b'\1$ ', b'', b'', SUCCESS]
    assert run(stdin=True, tty=True, write=grow) == 0
    sizes = [(4, {'Height': lines, 'Width': columns}) for lines, columns in (told, (50, 160))]
    assert [(message[0], json.loads(message[1:])) for message in connection.sent] == sizes
    assert signal.getsignal(signal.SIGWINCH) == handler


def test_the_terminal_is_restored_when_the_server_is_lost(connection, terminal):
    connection.messages = [Unreachable('lost')]
    with pytest.raises(Unreachable, match='lost'):
        run(stdin=True, tty=True)
    assert echoes(terminal)


def test_the_terminal_is_restored_when_the_command_is_terminated(connection, terminal):
    connection.messages = [b'\1$ ', SUCCESS]
    with pytest.raises(SystemExit, match='143'):
        run(tty=True, write=lambda _: signal.raise_signal(signal.SIGTERM))
    assert echoes(terminal)


CONTENT = bytes(range(256)) * 2000


def archive():
    entry = tarfile.TarInfo('srv/log')
    entry.size = len(CONTENT)
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode='w') as tar:
        tar.addfile(entry, io.BytesIO(CONTENT))
    return packed.getvalue()


def test_a_download_is_whole_however_its_archive_is_divided(connection, tmp_path):
    whole = archive()
    connection.messages = [b'\1' + piece for piece in (whole[:1], b'', whole[1:-20_000], whole[-20_000:])] + [SUCCESS]
    assert main(['cp', 'p:/srv/log', str(tmp_path / 'log')]) == 0
    assert (tmp_path / 'log').read_bytes() == CONTENT


@pytest.mark.parametrize(
    ('end', 'code', 'said'), [(exited(2), 2, 'command terminated with exit code 2'), (SUCCESS, 1, 'error: ')]
)
def test_a_download_that_is_cut_off_fails_with_the_code_of_tar_if_that_has_one(
    connection, tmp_path, capfd, *, end, code, said
):
    connection.messages = [b'\1' + archive()[:1000], end]
    assert main(['cp', 'p:/srv/log', str(tmp_path / 'log')]) == code
    assert capfd.readouterr().err.startswith(said)
