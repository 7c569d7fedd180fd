"""`kctl chaos …`: faults for a running cluster of this machine."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any, get_args

import click

from kcore.meta.times import format_duration
from kctl.verbs import chaos_runs
from kctl.verbs.chaos_runs import duration, injector_of
from kctl.verbs.lib import flags
from kctl.verbs.lib.clusters import DATA_DIR, NOT_EMPTY, one_line_errors
from kctl.verbs.lib.suggestions import SuggestingGroup
from kubeling.cluster.directory.faults import Direction, Fault, Kind, parse_rate

SLOWNESS_MAX_S = 10.0
"""The longest --sync and --delay. A sync that has begun cannot be healed."""
BITS_PER_S_MIN = 8e3


@flags.refusing_bad_values()
def _slowness(text: str) -> float:
    seconds = duration(text)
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
    click.option('--for', 'seconds', type=duration, metavar='DURATION', help='Such as 20s. Default: until `heal`.'),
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


def _inject(fault: Fault, seconds: float | None, data_dir: Path) -> None:
    injected = asyncio.run(injector_of(data_dir).inject(fault, seconds))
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
    injector = injector_of(data_dir)
    faults = asyncio.run(injector.select(who, kind))
    asyncio.run(injector.heal(faults))
    nothing = 'no such fault was in force' if who or kind else 'no fault was in force'
    print('\n'.join(f'healed: {injected.fault}' for injected in faults) or nothing)


command.add_command(chaos_runs.run)
command.add_command(chaos_runs.etcd)
