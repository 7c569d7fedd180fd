"""Which program `kctl shell` becomes, once it is inside the cluster's network."""

import sys
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kctl.main import main

pytestmark = pytest.mark.needs('linux')
VARIABLES = {'INSIDE': 'yes'}
GREETING = 'This shell is inside the network of lab; `exit` leaves it.\n'


@pytest.fixture
def execute(monkeypatch):
    """Stands in for `execvpe`, in a cluster whose network is entered at once."""
    execute = Mock(side_effect=SystemExit(0))
    monkeypatch.setattr('kctl.verbs.shell.loaded', lambda data, env: SimpleNamespace(context='lab'))
    monkeypatch.setattr('kubeling.cluster.access.shell.run', lambda layout, node, begin, env: begin(VARIABLES))
    monkeypatch.setattr('kctl.verbs.shell.signal', Mock())
    monkeypatch.setattr('os.execvpe', execute)
    return execute


@pytest.mark.parametrize(
    ('line', 'shell', 'is_terminal', 'argv', 'said'),
    [
        ('-- curl -s web', '/bin/zsh', True, ('curl', '-s', 'web'), ''),
        ('curl --node web', '/bin/zsh', False, ('curl', '--node', 'web'), ''),
        ('', '/bin/zsh', True, ('/bin/zsh',), GREETING),
        ('', '/bin/zsh', False, ('/bin/zsh',), ''),
        ('', '', False, ('/bin/sh',), ''),
    ],
)
def test_the_command_runs_or_else_the_users_shell_which_greets_a_terminal(
    execute, monkeypatch, capfd, tmp_path, *, line, shell, is_terminal, argv, said
):
    monkeypatch.setenv('SHELL', shell)
    monkeypatch.setattr(sys, 'stdin', SimpleNamespace(isatty=lambda: is_terminal))
    with pytest.raises(SystemExit, match=r'^0$'):
        main(['shell', '--data-dir', str(tmp_path), *line.split()])
    execute.assert_called_once_with(argv[0], argv, VARIABLES)
    assert capfd.readouterr().err == said


@pytest.mark.parametrize(
    ('error', 'code', 'said'),
    [
        (FileNotFoundError(2, 'No such file'), 127, 'prog: command not found.'),
        (PermissionError(13, 'Permission denied'), 126, 'cannot run prog: Permission denied.'),
    ],
)
def test_a_command_that_cannot_start_has_the_exit_code_of_a_shell(execute, capfd, tmp_path, *, error, code, said):
    execute.side_effect = error
    with pytest.raises(SystemExit, match=f'^{code}$'):
        main(['shell', '--data-dir', str(tmp_path), 'prog'])
    assert capfd.readouterr().err == f'kubeling: {said}\n'
