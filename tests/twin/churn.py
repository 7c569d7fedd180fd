"""`scripts/twin churn`: upstream's controller manager and scheduler run on both API servers, under the same load.

They use HTTP/2, protobuf, leader election and their own credentials, as in a real cluster. The load is the scenarios,
each in a namespace that is then deleted. The exit code is 1 if they log an error on our server that they do not log on
the real one, or if a scenario reaches its end only there.
"""

import argparse
import asyncio
import contextlib
import itertools
import random
import re
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from kclient.api import Client
from kclient.errors import ApiError, NotFound
from kcore.meta.objects import condition_is
from kubeling.cluster.plan import MANAGER, SCHEDULER
from tests.lab import guard
from tests.lab.upstream import START_S, SetupError, Side, signing_flags, start_manager, start_scheduler
from tests.lab.waiting import until
from tests.twin.scenarios import play, stage
from tests.twin.scenarios.metrics import APISERVICES, connected
from tests.twin.sides import add_api_processes, both

AT_ONCE = 4
LOOK_S = 1.0
_LINE = re.compile(r'[EF]\d{4} [\d:.]+ +\d+ (\S+)\] (.*)')
_VARYING = re.compile(r'\\?"[^" ]*\\?"|\S*(?:\d|twin-)\S*')
_RACES = {
    'changed': 'the object has been modified',
    'made': r'\\" already exists',
    'deleted': r'\\" not found|Precondition failed: UID',
    'terminating': 'is being (terminated|deleted)|has just been deleted',
}
"""The errors of a controller that met an object which another had just changed. They hit controllers at random."""


@dataclass
class Tally:
    played: int = 0
    stalled: Counter[tuple[str, str, str]] = field(default_factory=Counter)
    """The scenarios that did not reach their end, by name, side and reason."""


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser('scripts/twin churn', description=__doc__)
    parser.add_argument('--bin', type=Path, metavar='DIR', help="where upstream's programs are; default: the PATH")
    parser.add_argument('--seconds', type=float, default=600, help='how long scenarios are started (600)')
    parser.add_argument('--short', action='store_true', help='no scenario waits for a timer, and races do not count')
    add_api_processes(parser)
    args = parser.parse_args(arguments)
    guard.begin('twin')
    chosen = [s for s in play.SCENARIOS if not (s.alone or (args.short and s.slow))]
    random.Random(1).shuffle(chosen)
    with both(args.bin, api_processes=args.api_processes) as sides:
        chosen = [s for s in chosen if s.runs_with(sides[0].gates)]
        tally = Tally()
        with guard.on_stop(lambda: _report(sides, tally, short=args.short)):
            asyncio.run(_churn(sides, chosen, args.seconds, tally))
        for side in sides:
            side.check()
        return _report(sides, tally, short=args.short)


def _report(sides: Sequence[Side], tally: Tally, *, short: bool) -> int:
    """Print the errors and the scenarios that stalled, and return the exit code."""
    there, here = (errors(_log(side)) for side in sides)
    for kind, lines in here.items():
        print(f'{len(lines)} here, {len(there.get(kind, ()))} there: {lines[0][:600]}')
    for (name, where, why), count in tally.stalled.items():
        print(f'{count} x {name} did not reach its end {where}: {why}')
    new = [kind for kind in here if kind not in there and not (short and kind in _RACES)]
    summary = f'{tally.played} scenarios; {len(there)} kinds of error there, {len(here)} here, {len(new)} only here'
    print(f'partial: {summary}' if guard.stopped() else summary)
    return int(bool(new) or any(where == 'here' for _, where, _ in tally.stalled))


def errors(log: str) -> dict[str, list[str]]:
    """The lines of errors by their kind: the place in the source, and the text without names and numbers."""
    found: dict[str, list[str]] = {}
    for line in filter(None, map(_LINE.match, log.splitlines())):
        race = next((name for name, pattern in _RACES.items() if re.search(pattern, line[2])), '')
        found.setdefault(race or f'{line[1]} {_VARYING.sub("", line[2])}', []).append(line[0])
    return found


def _log(side: Side) -> str:
    logs = (side.folder / f'{name}.log' for name in ('manager', 'scheduler'))
    return ''.join(log.read_text(errors='replace') for log in logs if log.exists())


def _start(side: Side) -> None:
    rate = '--kube-api-qps=200'
    start_manager(side, rate, '--use-service-account-credentials', *signing_flags(side), user=MANAGER)
    start_scheduler(side, rate, user=SCHEDULER)


async def _churn(sides: Sequence[Side], chosen: Sequence[play.Scenario], seconds: float, tally: Tally) -> None:
    numbers = itertools.count()

    async def work(due: Iterator[int]) -> None:
        for number in due:
            scenario = chosen[number % len(chosen)]
            there, here = await asyncio.gather(*(_play(cluster, scenario, f'twin-{number:03}') for cluster in clusters))
            tally.played += 1
            if here:
                tally.stalled[scenario.name, 'on either' if there else 'here', here] += 1
            elif there:
                tally.stalled[scenario.name, 'there', there] += 1

    async with connected(sides) as clients:
        clusters = [play.Side(client) for client in clients]
        for side, client in zip(sides, clients, strict=True):
            await _metrics_are_available(client)
            _start(side)
        async with stage.running(clusters):
            await asyncio.gather(*(stage.add_nodes(cluster, stage.SHARED) for cluster in clusters))
            end = time.monotonic() + seconds
            due = itertools.takewhile(lambda _: time.monotonic() < end, numbers)
            await asyncio.gather(*(work(due) for _ in range(AT_ONCE)))


async def _metrics_are_available(client: Client) -> None:
    """Wait until all APIServices are available. Until then, the controllers' discovery would fail."""
    await until(
        lambda: client.list(APISERVICES),
        lambda found: all(condition_is(one, 'Available') for one in found.items),
        within_s=START_S,
        every_s=0.2,
        what='the APIServices',
        failure=SetupError,
    )


async def _play(cluster: play.Side, scenario: play.Scenario, namespace: str) -> str:
    """Play a scenario, and return why it did not reach its end, if it did not."""
    one = play.Play(cluster, namespace, stage.node_names(stage.SHARED), lambda: asyncio.sleep(LOOK_S))
    try:
        await one.create(f'Namespace/{namespace}')
        await one.count('ServiceAccount', 1)
        await scenario.steps(one)
        await one.look()
    except (play.Stalled, ApiError) as e:
        return f'{type(e).__name__}: {e}'
    finally:
        with contextlib.suppress(NotFound):
            await one.delete(f'Namespace/{namespace}')
    return ''
