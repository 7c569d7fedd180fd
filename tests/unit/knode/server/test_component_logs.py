"""The log of a component's mirror pod is the part of the component's file that one run has written."""

from datetime import UTC, datetime
from pathlib import Path

import pytest

from kcore.contracts.components import Run, Runs
from knode.logs.live.records import LogOptions
from knode.server.componentlogs import read_log

START = '2026-01-01T00:00:00Z'
OLD = 'first\nsecond\n'
DATED = '{"event": "serving", "ts": "2026-01-01T00:00:05.5Z"}\n'


@pytest.fixture
def runs(tmp_path: Path) -> Runs:
    log = tmp_path / 'api-1.log'
    log.write_text(f'older\n{OLD}early\n{DATED}Traceback\n')
    latest, previous = (Run(START, log.stat().st_ino, offset) for offset in (6 + len(OLD), 6))
    return Runs('kube-apiserver', 'kube-apiserver', 'kapi', str(log), 2, latest, previous)


async def text(runs: Runs, run: Run | None, **options) -> str:
    assert run is not None
    return b''.join([piece async for piece in read_log(runs, run, LogOptions(**options), lambda: True)]).decode()


async def test_the_options_of_kubectl_logs_select_within_one_run(runs: Runs):
    assert await text(runs, runs.latest) == await text(runs, runs.latest, tail_lines=9) == f'early\n{DATED}Traceback\n'
    assert [await text(runs, runs.previous, tail_lines=n) for n in (0, 1, 2, 3)] == ['', 'second\n', OLD, OLD]
    assert await text(runs, runs.latest, since=datetime(2026, 1, 1, 0, 0, 5, tzinfo=UTC)) == f'{DATED}Traceback\n'
    assert await text(runs, runs.latest, timestamps=True, limit_bytes=26) == f'{START} early'


async def test_a_follower_and_the_previous_run_outlast_a_rotation(runs: Runs):
    log = Path(runs.log)
    over = []
    pieces = read_log(runs, runs.latest, LogOptions(follow=True, tail_lines=1), lambda: bool(over))
    assert await anext(pieces) == b'Traceback\n'
    with log.open('a') as file:
        file.write('last\n')
    log.rename(f'{log}.1')
    log.write_text('new\n')
    assert [await anext(pieces) for _ in range(2)] == [b'last\n', b'new\n']
    over.append(True)
    assert await anext(pieces, None) is None
    assert (await text(runs, runs.previous), await text(runs, runs.latest)) == (OLD, 'new\n')
