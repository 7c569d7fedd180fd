"""The pictures of the comparisons with Kubernetes and with etcd's watches."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.axis import Axis
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, NullFormatter

from bench.common import CannotRun
from bench.contents import ROWS
from bench.tables import Record, number

OURS = '#1f6fb2'
PEER = '#d9730d'
ADVANTAGES = {'ops_per_s': 'Rate: times higher', 'cpu_us': 'CPU: times less', 'p99_ms': 'p99: times lower'}
WATCH_CASE = re.compile(r'(?P<watchers>\d+) watchers(?P<own>, own connections)?, \d+ writers')
WATCH_PANELS = {
    'events_per_s': 'Events per second (higher is better)',
    'p50_ms': 'p50, ms (lower is better)',
    'p99_ms': 'p99, ms (lower is better)',
}


def draw(bench: str, records: Sequence[Record], path: Path, caption: str) -> None:
    """Draw the picture of `control-plane` or of `watch`, in the format of the path's suffix. Raises CannotRun."""
    picture = Figure(figsize=(11, 4.4), layout='constrained')
    title = (_watches if bench == 'watch' else _advantages)(picture, records)
    picture.suptitle(title, fontweight='bold')
    picture.supxlabel(caption, fontsize='small', color='dimgray')
    kind = 'png' if path.suffix == '.png' else 'svg'
    with mpl.rc_context({'svg.fonttype': 'none', 'svg.hashsalt': bench}):
        picture.savefig(path, format=kind, metadata={'Date': None})


def _advantages(picture: Figure, records: Sequence[Record]) -> str:
    """Bars of how many times Kubeling is better. A whisker pairs the best run of one side with the other's worst."""
    found = {(r['case'], r['metric']): r for r in records}
    for axes, (metric, title) in zip(picture.subplots(1, 3, sharey=True), ADVANTAGES.items(), strict=True):
        for y, row in enumerate(ROWS):
            _bar(axes, y, found[row, metric])
        axes.set(title=title, xscale='log', ylim=(len(ROWS) - 0.4, -0.6))
        axes.set_xlim(min(1, axes.dataLim.x0 * 0.9), axes.dataLim.x1 * 1.7)
        axes.set_yticks(range(len(ROWS)), ROWS.values())
        axes.spines[['top', 'right']].set_visible(False)
        _plain_numbers(axes.xaxis)
    return f'Kubeling against {records[0]["peer"]}'


def _bar(axes: Axes, y: int, r: Record) -> None:
    power = 1 if r['metric'] == 'ops_per_s' else -1  # less CPU and a lower p99 are better
    times = (r['value'] / r['peer_value']) ** power
    ends = [(a / b) ** power for a in r.get('range', [r['value']]) for b in r.get('peer_range', [r['peer_value']])]
    axes.barh(y, times - 1, 0.7, left=1, color=OURS)
    axes.hlines(y, min(ends), max(ends), color='black', linewidth=0.8)
    axes.annotate(
        f'{number(times, 2)}×',
        (max(*ends, 1), y),
        (3, 0),
        textcoords='offset points',
        va='center',
        fontsize='small',
    )


def _watches(picture: Figure, records: Sequence[Record]) -> str:
    """Lines of medians over the number of watchers, with bands from the lowest run to the highest."""
    cases = [(case, r) for r in records if (case := WATCH_CASE.fullmatch(r['case']))]
    panels = {metric: title for metric, title in WATCH_PANELS.items() if any(r['metric'] == metric for _, r in cases)}
    if not panels:
        raise CannotRun('the picture needs a case with several writers')
    for axes, (metric, title) in zip(picture.subplots(1, len(panels)), panels.items(), strict=True):
        for own in (False, True):
            mine = {int(c['watchers']): r for c, r in cases if r['metric'] == metric and bool(c['own']) == own}
            for side in ('', 'peer_'):
                _curve(axes, {n: mine[n] for n in sorted(mine) if f'{side}value' in mine[n]}, side, own=own)
        axes.set(title=title, xlabel='watchers', xscale='log', yscale='log')
        axes.xaxis.set_major_formatter('{x:,.10g}')
        _plain_numbers(axes.yaxis)
        axes.grid(alpha=0.3)
    picture.axes[0].legend(fontsize='small')
    return 'Watches of the store with 16 writers: throughput, and the time from a put to its delivery'


def _curve(axes: Axes, points: dict[int, Record], side: str, *, own: bool) -> None:
    if not points:
        return
    watchers = list(points)
    records = list(points.values())
    label = f'{records[0]["peer"] if side else "Kubeling"}, {"own" if own else "shared"} connections'
    color = PEER if side else OURS
    values = [r[f'{side}value'] for r in records]
    axes.plot(watchers, values, 's--' if own else 'o-', color=color, label=label)
    ranges = [r.get(f'{side}range', (value, value)) for r, value in zip(records, values, strict=True)]
    axes.fill_between(watchers, *zip(*ranges, strict=True), color=color, alpha=0.15, linewidth=0)


def _plain_numbers(axis: Axis) -> None:
    axis.set_major_locator(LogLocator(subs=(1, 2, 5)))
    axis.set_major_formatter('{x:,.10g}')
    axis.set_minor_formatter(NullFormatter())
