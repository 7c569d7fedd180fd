"""Where a write's time goes."""

from types import SimpleNamespace
from typing import Any

import pytest
from structlog.testing import capture_logs

from kstore.command import Action, Command
from kstore.raft.messages import Entry, EntryKind
from kstore.replication.applier import Applier
from kstore.replication.trace import PHASES, Phase, Tracer, describe


class Clock:
    """A clock that returns the time that the test sets."""

    at = 0.0

    def monotonic(self) -> float:
        return self.at


def test_each_phase_gets_the_time_that_passed_in_it() -> None:
    clock = Clock()
    results = []

    def apply(entries: list[Entry]) -> list[bytes]:
        clock.at = 0.015
        return [e.data for e in entries]

    tracer = Tracer(clock, 0.010)  # type: ignore[arg-type]
    applier = Applier(
        SimpleNamespace(apply=apply, publish=lambda: None), tracer, pause_s=lambda: 0, on_resume=lambda: None
    )
    trace = tracer.begin(Command(Action.PUT, [b'/a', b'1', 0, 0]).encode())
    clock.at = 0.001
    applier.expect(7, results.append, trace)
    for phase, at in ((Phase.APPEND, 0.003), (Phase.FSYNC, 0.006)):
        clock.at = at
        applier.passed(phase, 6)  # others' entries, before ours
        applier.passed(phase, 8)
    clock.at = 0.010
    applier.committed += [Entry(1, 6, EntryKind.NORMAL, b'other'), Entry(1, 7, EntryKind.NORMAL, b'ours')]
    with capture_logs() as logs:
        applier.apply()
    assert results == [b'ours']
    (line,) = logs
    assert [line[f'{phase}_ms'] for phase in PHASES] == pytest.approx([1, 2, 3, 4, 5])
    assert (line['command'], line['key'], line['total_ms']) == ('put', '/a', 15)


def test_a_quick_write_is_counted_but_not_logged() -> None:
    clock = Clock()
    tracer = Tracer(clock, 0.010)  # type: ignore[arg-type]
    trace = tracer.begin(b'')
    clock.at = 0.009
    with capture_logs() as logs:
        tracer.end(trace)
    assert (logs, tracer.requests, sum(tracer.seconds.values())) == ([], 1, pytest.approx(0.009))


@pytest.mark.parametrize(
    ('command', 'told'),
    [
        ((Action.TXN, [[b'/t', None, 2, 0, 5]], [], []), {'command': 'txn', 'key': '/t'}),
        ((Action.GRANT, 7, 60), {'command': 'grant', 'lease': 7}),
        ((Action.COMPACT, 9), {'command': 'compact', 'number': 9}),
        ((99,), {'command': 'malformed'}),
    ],
)
def test_a_trace_describes_a_command_by_its_name_and_key(command: tuple[Any, ...], told: dict[str, Any]) -> None:
    assert describe(Command(command[0], command[1:]).encode()) == told
