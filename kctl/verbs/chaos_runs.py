"""`kctl chaos run` and `kctl chaos etcd`, which draw their faults."""

from __future__ import annotations

import asyncio
import shlex
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kcore import imports, log
from kcore.env import Env
from kcore.meta.times import format_duration
from kctl.verbs.lib import flags, forwarding
from kctl.verbs.lib.clusters import NEW_FILE, OUTER_DATA_DIR, loaded, one_line_errors
from kubeling.cluster.errors import ClusterError
from kubeling.text import durations

if TYPE_CHECKING:
    from kubeling.chaos.injector import FaultInjector

RUN_S = 60.0
SEEDS = 1_000_000


@flags.refusing_bad_values()
def duration(text: str) -> float:
    seconds = durations.parse_seconds(text)
    if seconds < 0.001:
        raise ValueError('it must be at least 1ms')
    return seconds


def injector_of(data_dir: Path) -> FaultInjector:
    with imports.quickly():
        from kubeling.chaos.injector import FaultInjector  # noqa: PLC0415

    env = Env.real()
    return FaultInjector(loaded(data_dir, env), env)


def _run_options(default_time: str) -> Callable[[Any], Any]:
    return flags.together(
        click.option(
            '--for',
            'seconds',
            type=duration,
            metavar='DURATION',
            help=f'Begin no fault after this time. Default: {default_time}.',
        ),
        click.option('--seed', type=int, help='Repeat the faults of a run.'),
        click.option('--only', default='', metavar='WORD', help='Inject only the faults whose name contains this.'),
        click.option('--plot', is_flag=True, help='Plot the run in chaos.svg. It needs matplotlib.'),
        click.option('--plot-file', type=NEW_FILE, metavar='FILE', help='Plot the run in this .svg or .png file.'),
    )


def _prepare(words: tuple[str, ...], plot_file: Path | None, *, plot: bool) -> Path | None:
    """Refuse what would fail only after the faults, and return the path of the picture."""
    from kubeling.chaos.report import mistake_of_picture  # noqa: PLC0415 — it needs rich, which `imports.quickly` hides

    picture = plot_file or (Path('chaos.svg') if plot else None)
    if picture and (mistake := mistake_of_picture(picture)):
        raise ClusterError(f'{mistake}.')
    if words and shutil.which(words[0]) is None:
        raise ClusterError(f'{words[0]}: command not found.')
    log.setup('kctl', level='error', final=False)  # the clients would warn of each fault
    return picture


@click.command(context_settings={'allow_interspersed_args': False})
@_run_options(f'while COMMAND runs, or {RUN_S:g}s')
@click.option(
    '--max-pause',
    type=duration,
    default='10s',
    show_default=True,
    metavar='DURATION',
    help='Fail if the writes or the watch at a healthy API server pause for longer.',
)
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
    from kubeling.chaos import report as reports  # noqa: PLC0415
    from kubeling.chaos.run import ChaosRun, RunOptions  # noqa: PLC0415

    picture = _prepare(words, plot_file, plot=plot)
    if forwarding.has_container(data_dir):
        raise ClusterError('this cluster runs in a container, where only the single faults work.')
    injector = injector_of(data_dir)
    if seed is None:
        seed = injector.env.rng.randrange(SEEDS)
    if not words:
        seconds = seconds or RUN_S
    trial = ChaosRun(injector, RunOptions(seed=seed, seconds=seconds, max_pause_s=max_pause, only=only, command=words))
    report = asyncio.run(trial.judged())
    report.show()
    if picture and report.struck:
        reports.draw({'Kubeling': report}, picture, seed)
    print(report.verdict(seed, is_partial=bool(trial.program.signal)))
    raise SystemExit(trial.program.exit_code(is_clean=report.is_clean))


@click.command(context_settings={'allow_interspersed_args': False})
@_run_options('while COMMAND runs')
@click.argument('words', metavar='-- COMMAND', nargs=-1, required=True)
@one_line_errors
def etcd(
    words: tuple[str, ...], *, seconds: float | None, seed: int | None, only: str, plot: bool, plot_file: Path | None
) -> None:
    """Run a program for etcd against a new store of three members, under one random fault after another.

    COMMAND gets their URLs in ETCD_ENDPOINTS and ETCDCTL_ENDPOINTS, and their hosts with ports in ETCD_HOSTS.
    It keeps its exit code if it fails. Its calls are checked for linearizability. No cluster is needed.
    """
    from kubeling.localstore.members import MemberDied  # noqa: PLC0415
    from kubeling.localstore.trial import Trial, TrialOptions  # noqa: PLC0415

    picture = _prepare(words, plot_file, plot=plot)
    env = Env.real()
    if seed is None:
        seed = env.rng.randrange(SEEDS)
    trial = Trial(TrialOptions(seed=seed, seconds=seconds, only=only, command=words, picture=picture), env)
    try:
        report = asyncio.run(trial.judged())
    except MemberDied as e:
        raise ClusterError(str(e)) from None
    report.show()
    print(report.verdict(seed, is_partial=bool(trial.program.signal)))
    given = [*(['--for', format_duration(seconds)] if seconds else []), *(['--only', only] if only else [])]
    print('to repeat it:', shlex.join(['kctl', 'chaos', 'etcd', '--seed', str(seed), *given, '--', *words]))
    raise SystemExit(trial.program.exit_code(is_clean=report.is_clean))
