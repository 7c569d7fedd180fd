"""Which wires a fault hits, what ends it, and where none can be injected."""

import itertools
import os
import random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from kcore.env import Env
from kctl.main import main
from kubeling.chaos.cases import draw_cases
from kubeling.chaos.injector import FaultInjector
from kubeling.chaos.run import ChaosRun, RunOptions, _only_run
from kubeling.chaos.timeline import Strike, Timeline, Write, longest_gap
from kubeling.cluster.directory.faults import Fault, FaultFiles, InjectedFault
from kubeling.cluster.directory.processes import pid_file_content
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from kubeling.cluster.supervisor.member_faults import quality_of


@pytest.mark.parametrize(
    ('options', 'wires'),
    [
        ({}, 'ab ac ba ca'),
        ({'direction': 'in'}, 'ba ca'),
        ({'peer': 'b'}, 'ab ba'),
        ({'peer': 'b', 'direction': 'out'}, 'ab'),
    ],
)
def test_a_cut_hits_only_its_wires(options, wires):
    faults = [Fault('cut', 'a', **options), Fault('freeze', 'b')]
    assert [a + b for a, b in itertools.permutations('abc', 2) if quality_of(a, b, faults).is_cut] == wires.split()


def test_a_fault_ends_with_its_time_or_with_one_of_its_processes(tmp_path):
    env = Env.real()
    files = FaultFiles(Layout(tmp_path), env)
    files.folder.mkdir(parents=True)
    alive = pid_file_content(os.getpid()).decode()
    earlier = f'{{"pid": {os.getpid()}, "created": 1, "ticks": 1}}'
    fault = Fault('freeze', 'api-1')
    files.add(InjectedFault('lasting', fault, None, [alive]))
    files.add(InjectedFault('over', fault, env.clock.monotonic(), [alive]))
    files.add(InjectedFault('orphaned', fault, None, [alive, earlier]))
    (files.folder / 'torn.json').write_text('{"ui')
    assert files.in_force() == [InjectedFault('lasting', fault, None, [alive])]


def test_a_run_stops_no_part_that_has_no_spare(tmp_path):
    layout = Layout(tmp_path).changed(override(stores=1, managers=1))
    assert list(draw_cases(layout, ['store-1'], random.Random(1))) == ['slow disk']


def test_a_pause_that_has_not_ended_counts():
    assert longest_gap([1, 11, 12], began=10, now=20) == 8
    course = Timeline([Write(9, 10, True)], [Strike('cut', 1, True, 10, 16)])
    assert course.long_pauses(5) == ['writes paused for 6.00 s during "cut, leader"']
    assert course.long_pauses(7) == []


async def test_the_longest_pause_of_a_run_is_reported_with_its_fault(monkeypatch):
    monkeypatch.setattr('kubeling.chaos.run._now', lambda: 10.0)
    options = RunOptions(seed=1, seconds=1, max_pause_s=10, only='', command=())
    run = ChaosRun(SimpleNamespace(layout=None, env=None), options)
    work = SimpleNamespace(judge=AsyncMock(return_value={}), churns={})
    assert (await run._report(work)).notes == {}
    for title, began in (('kill api', 9.0), ('cut one link', 7.0), ('freeze store', 8.0)):
        churn = SimpleNamespace(acknowledged_at=[], watched_at=[])
        run._note_pause(Strike(title, 1, True, began, 10.0), title, {'api-1': churn}, None)
    assert (await run._report(work)).notes == {'longest pause': '3.00 s during "cut one link"'}


def test_a_single_process_and_another_user_are_refused(tmp_path, monkeypatch):
    with pytest.raises(ClusterError, match='single process'):
        FaultInjector(Layout(tmp_path).changed(override(single_process=True)), Env.real())
    monkeypatch.setattr(os, 'geteuid', lambda: tmp_path.stat().st_uid + 1)
    with pytest.raises(ClusterError, match='only the owner'):
        FaultInjector(Layout(tmp_path), Env.real())


@pytest.mark.parametrize(
    ('flags', 'message'),
    [
        ('', 'say what is slow'),
        ('--sync 300', 'at most 10s'),
        ('--sync 1s --for 0', 'at least 1ms'),
        ('--sync 1s --peer store-2', 'need --delay or --bandwidth'),
        ('--bandwidth 10MB', 'such as 500kbit'),
        ('--bandwidth 0mbit', 'at least 8kbit'),
    ],
)
def test_a_mistake_in_the_flags_is_named(flags, message, tmp_path, capsys):
    assert main(['chaos', 'slow', 'store-1', f'--data-dir={tmp_path}', *flags.split()]) == 1
    assert message in capsys.readouterr().err


def test_a_second_run_is_refused_until_the_first_has_ended(tmp_path):
    injector = SimpleNamespace(files=SimpleNamespace(folder=tmp_path))
    for _ in range(2):
        with _only_run(injector), pytest.raises(ClusterError, match='another `kctl chaos run`'), _only_run(injector):
            pytest.fail('two runs break the cluster at once')
