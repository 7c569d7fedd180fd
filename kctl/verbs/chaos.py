"""`kctl chaos …`: faults for a running cluster of this machine."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, get_args

import click

from kcore import imports, log
from kcore.env import Env
from kcore.meta.times import format_duration
from kcore.terminal import SIGNAL_EXIT_BASE
from kctl.verbs import chaos_runs
from kctl.verbs.lib import flags, forwarding
from kctl.verbs.lib.clusters import DATA_DIR, NEW_FILE, NOT_EMPTY, OUTER_DATA_DIR, loaded, one_line_errors
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.cluster.directory.faults import Direction, Fault, Kind, parse_rate
from kubeling.cluster.errors import ClusterError
from kubeling.text import durations

if TYPE_CHECKING:
    from kubeling.chaos.injector import FaultInjector

SLOWNESS_MAX_S = 10.0
"""The longest --sync and --delay. A sync that has begun cannot be healed."""
BITS_PER_S_MIN = 8e3
RUN_S = 60.0


@flags.refusing_bad_values()
def _duration(text: str) -> float:
    seconds = durations.parse_seconds(text)
    if seconds < 0.001:
        raise ValueError('it must be at least 1ms')
    return seconds


@flags.refusing_bad_values()
def _slowness(text: str) -> float:
    seconds = _duration(text)
    if seconds > SLOWNESS_MAX_S:
        raise ValueError(f'it can be at most {SLOWNESS_MAX_S:g}s')
    return seconds


@flags.refusing_bad_values()
def _bandwidth(text: str) -> float:
    bits_per_s = parse_rate(text)
    if bits_per_s < BITS_PER_S_MIN:
        raise ValueError('it must be at least 8kbit')
    return bits_per_s


FAULT_OPTIONS: Callable[[Any], Any] = flags.together(
    click.argument('who', type=NOT_EMPTY),
    click.option('--for', 'seconds', type=_duration, metavar='DURATION', help='Such as 20s. Default: until `heal`.'),
    DATA_DIR,
)
LINK_OPTIONS: Callable[[Any], Any] = flags.together(
    click.option(
        '--peer',
        type=NOT_EMPTY,
        metavar='WHO',
        help='The link to this component, or `clients` for those to its clients.',
    ),
    click.option(
        '--direction',
        type=click.Choice(['both', 'in', 'out']),
        default='both',
        help='Only what WHO receives (in) or sends (out).',
    ),
)


@click.group('chaos', cls=SuggestingGroup)
def command() -> None:
    """Inject partitions, slow disks, hangs and crashes.

    WHO is a component of `kctl cluster status`, or one of the roles store-leader, store-follower, manager-leader and
    scheduler-leader. `kill` and `freeze` also take a terminal, such as server-2.
    No fault damages data, and a restart of the cluster heals all. See `kctl help breaking-a-cluster`.
    """


def _injector(data_dir: Path) -> FaultInjector:
    with imports.quickly():
        from kubeling.chaos.injector import FaultInjector  # noqa: PLC0415

    env = Env.real()
    return FaultInjector(loaded(data_dir, env), env)


def _inject(fault: Fault, seconds: float | None, data_dir: Path) -> None:
    injected = asyncio.run(_injector(data_dir).inject(fault, seconds))
    end = f'for {format_duration(seconds)}' if seconds else 'until `kctl chaos heal`'
    print(f'{injected.fault}, {end}')


@command.command()
@LINK_OPTIONS
@FAULT_OPTIONS
@one_line_errors
def cut(who: str, *, peer: str | None, direction: Direction, seconds: float | None, data_dir: Path) -> None:
    """Partition a component. Its connections stay open and silent.

    A store member loses the other members, an API server the store, and a node or a manager the API servers.
    """
    _inject(Fault('cut', who, peer or '', direction), seconds, data_dir)


@command.command()
@click.option('--sync', type=_slowness, metavar='DURATION', help='Add this to each fsync of its log, such as 300ms.')
@click.option('--delay', type=_slowness, metavar='DURATION', help='Add this latency in each direction, such as 100ms.')
@click.option(
    '--bandwidth', type=_bandwidth, metavar='RATE', help='Limit the bandwidth of each link, such as to 10mbit.'
)
@LINK_OPTIONS
@FAULT_OPTIONS
@one_line_errors
def slow(
    who: str,
    *,
    sync: float | None,
    delay: float | None,
    bandwidth: float | None,
    peer: str | None,
    direction: Direction,
    seconds: float | None,
    data_dir: Path,
) -> None:
    """Slow down a store member's disk, or the links that `cut` would cut."""
    fault = Fault('slow', who, peer or '', direction, sync or 0.0, delay or 0.0, bandwidth or 0.0)
    if not (sync or fault.is_of_links):
        raise click.UsageError('say what is slow, with --sync, --delay or --bandwidth.')
    if (peer or direction != 'both') and not fault.is_of_links:
        raise click.UsageError('--peer and --direction need --delay or --bandwidth.')
    _inject(fault, seconds, data_dir)


@command.command()
@FAULT_OPTIONS
@one_line_errors
def freeze(who: str, seconds: float | None, data_dir: Path) -> None:
    """Make a component hang, or all those of a terminal. Its connections stay open."""
    _inject(Fault('freeze', who), seconds, data_dir)


@command.command()
@FAULT_OPTIONS
@one_line_errors
def kill(who: str, seconds: float | None, data_dir: Path) -> None:
    """Kill a component, or a terminal's components and pods, and keep them down."""
    _inject(Fault('kill', who), seconds, data_dir)


@command.command()
@click.argument('who', type=NOT_EMPTY, required=False)
@click.option('--fault', 'kind', type=click.Choice(get_args(Kind)), help='Only the faults of this kind.')
@DATA_DIR
@one_line_errors
def heal(who: str | None, kind: Kind | None, data_dir: Path) -> None:
    """End all faults, or those of WHO."""
    injector = _injector(data_dir)
    faults = asyncio.run(injector.select(who, kind))
    asyncio.run(injector.heal(faults))
    nothing = 'no such fault was in force' if who or kind else 'no fault was in force'
    print('\n'.join(f'healed: {injected.fault}' for injected in faults) or nothing)


@command.command(context_settings={'allow_interspersed_args': False})
@click.option(
    '--for',
    'seconds',
    type=_duration,
    metavar='DURATION',
    help=f'Begin no fault after this time. Default: while COMMAND runs, or {RUN_S:g}s.',
)
@click.option('--seed', type=int, help='Repeat the faults of a run.')
@click.option(
    '--max-pause',
    type=_duration,
    default='10s',
    show_default=True,
    metavar='DURATION',
    help='Fail if the writes or the watch at a healthy API server pause for longer.',
)
@click.option('--only', default='', metavar='WORD', help='Inject only the faults whose name contains this.')
@click.option('--plot', is_flag=True, help='Plot the run in chaos.svg. It needs matplotlib.')
@click.option('--plot-file', type=NEW_FILE, metavar='FILE', help='Plot the run in this .svg or .png file.')
@OUTER_DATA_DIR
@click.argument('words', metavar='[-- COMMAND]', nargs=-1)
@one_line_errors
def run(
    words: tuple[str, ...],
    *,
    seconds: float | None,
    seed: int | None,
    max_pause: float,
    only: str,
    plot: bool,
    plot_file: Path | None,
    data_dir: Path,
) -> None:
    """Inject one random fault after another, and check that the cluster keeps working.

    It fails for a lost write, a skipped event, a Deployment that does not converge, or a long pause.
    COMMAND gets the cluster's KUBECONFIG, and keeps its exit code if it fails.
    """
    from kubeling.chaos import report as reports  # noqa: PLC0415 — it needs rich, which `imports.quickly` hides
    from kubeling.chaos.run import ChaosRun, RunOptions  # noqa: PLC0415

    picture = plot_file or (Path('chaos.svg') if plot else None)
    if picture and (mistake := reports.mistake_of_picture(picture)):
        raise ClusterError(f'{mistake}.')
    if words and shutil.which(words[0]) is None:
        raise ClusterError(f'{words[0]}: command not found.')
    if forwarding.has_container(data_dir):
        raise ClusterError('this cluster runs in a container, where only the single faults work.')
    log.setup('kctl', level='error', final=False)  # the clients would warn of each fault
    injector = _injector(data_dir)
    if seed is None:
        seed = injector.env.rng.randrange(1_000_000)
    if not words:
        seconds = seconds or RUN_S
    trial = ChaosRun(injector, RunOptions(seed=seed, seconds=seconds, max_pause_s=max_pause, only=only, command=words))
    report = asyncio.run(trial.judged())
    report.show()
    if picture and report.struck:
        reports.draw({'Kubeling': report}, picture, seed)
    print(report.verdict(seed, is_partial=bool(trial.signal)))
    if trial.signal:
        raise SystemExit(SIGNAL_EXIT_BASE + trial.signal)
    raise SystemExit(trial.command_code or int(not report.is_clean))


command.add_command(chaos_runs.etcd)
