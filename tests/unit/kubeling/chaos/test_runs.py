"""The options and exit codes of `kctl chaos run` and `kctl chaos etcd`. Their runs are scripted."""

from collections import Counter
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from kcore.env import Env
from kcore.sim import World
from kctl.main import main
from kctl.verbs import chaos_runs
from kubeling.chaos.program import Program
from kubeling.chaos.report import Report
from kubeling.localstore.members import MemberDied


def exit_code_of(words):
    try:
        return main(words)
    except SystemExit as e:
        return e.code


@pytest.fixture
def runs(monkeypatch):
    """Takes the place of both kinds of runs."""
    report = Report({}, {}, Counter(cut=1))
    runs = Mock(return_value=SimpleNamespace(judged=AsyncMock(return_value=report), program=Program((), Env.real())))
    monkeypatch.setattr('kubeling.chaos.run.ChaosRun', runs)
    monkeypatch.setattr('kubeling.localstore.trial.Trial', runs)
    monkeypatch.setattr(chaos_runs, 'injector_of', lambda _: SimpleNamespace(env=Env.real()))
    monkeypatch.setattr(chaos_runs, 'asyncio', SimpleNamespace(run=World(1).run))
    return runs


@pytest.mark.parametrize(('words', 'seconds'), [([], 60), (['--', 'true'], None), (['--for=2m'], 120)])
def test_a_run_lasts_a_minute_unless_it_has_a_command_or_a_time(runs, capsys, words, seconds):
    assert exit_code_of(['chaos', 'run', *words]) == 0
    _, options = runs.call_args.args
    assert options.seconds == seconds
    assert capsys.readouterr().out.endswith(f'clean (seed {options.seed})\n')


def test_a_run_is_drawn_on_request(runs, monkeypatch):
    draw = Mock()
    monkeypatch.setattr('kubeling.chaos.report.draw', draw)
    monkeypatch.setattr('kubeling.chaos.report.mistake_of_picture', lambda _: '')
    assert exit_code_of(['chaos', 'run', '--plot', '--seed=3']) == 0
    assert draw.call_args.args[1:] == (Path('chaos.svg'), 3)


@pytest.mark.parametrize('verb', ['run', 'etcd'])
@pytest.mark.parametrize(('signal', 'code', 'exit_code'), [(0, 7, 7), (2, 7, 130), (0, 0, 0)])
def test_a_signal_or_the_command_gives_the_exit_code(runs, capsys, verb, *, signal, code, exit_code):
    runs.return_value.program.signal = signal
    runs.return_value.program.code = code
    assert exit_code_of(['chaos', verb, '--', 'true']) == exit_code
    assert ('partial: ' in capsys.readouterr().out) == bool(signal)


@pytest.mark.parametrize('verb', ['run', 'etcd'])
@pytest.mark.parametrize(
    ('words', 'message'),
    [
        (['--plot-file=run.pdf', 'true'], 'ends in .svg or .png'),
        (['no-such-program'], 'no-such-program: command not found'),
        (['--for=0', 'true'], 'at least 1ms'),
    ],
)
def test_a_mistake_is_refused_before_any_fault(runs, capsys, verb, words, message):
    assert exit_code_of(['chaos', verb, *words]) == 1
    assert message in capsys.readouterr().err
    runs.assert_not_called()


def test_a_cluster_in_a_container_has_no_run(runs, monkeypatch, capsys):
    monkeypatch.setattr(chaos_runs, 'forwarding', SimpleNamespace(has_container=lambda _: True))
    assert exit_code_of(['chaos', 'run']) == 1
    assert 'only the single faults work' in capsys.readouterr().err


def test_the_command_that_repeats_a_run_is_quoted_for_a_shell(runs, capsys):
    assert exit_code_of(['chaos', 'etcd', '--seed=5', '--only=cut in', 'sh', '-c', 'echo $ETCD_HOSTS']) == 0
    again = "kctl chaos etcd --seed 5 --only 'cut in' -- sh -c 'echo $ETCD_HOSTS'"
    assert capsys.readouterr().out.endswith(f'to repeat it: {again}\n')


def test_the_death_of_a_member_is_reported_in_one_line(runs, capsys):
    runs.return_value.judged.side_effect = MemberDied('member 2 ended by itself with 3: no room')
    assert exit_code_of(['chaos', 'etcd', 'true']) == 1
    assert capsys.readouterr().err == 'kubeling: member 2 ended by itself with 3: no room\n'


def test_a_command_does_not_start_once_the_run_is_over():
    processes = SimpleNamespace(spawn=AsyncMock())
    program = Program(['true'], SimpleNamespace(processes=processes))
    program.is_over.set()
    assert World(1).run(program.run({})) is False
    processes.spawn.assert_not_called()
