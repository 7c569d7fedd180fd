"""Pictures of benchmarks: of any runs, and of the control plane's advantages over Kubernetes."""

import re
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.axis import Axis
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, MaxNLocator, NullFormatter, NullLocator

from bench.contents import ROWS
from bench.display import is_shown
from bench.tables import Record, heading, number, range_of, singular

OURS = ('#1f6fb2', '#1b9e77', '#6a3d9a', '#222222')
PEERS = ('#d9730d', '#c2185b', '#8c6d31', '#999999')
"""The colours of each run, and of its peer."""
STYLES = ('o-', 's--', '^:', 'D-.', 'v-', 'P--')
COLUMNS = 3
ADVANTAGES = {'ops_per_s': 'Rate: times higher', 'cpu_us': 'CPU: times less', 'p99_ms': 'p99: times lower'}
NUMBERED = re.compile(r'(?P<number>[1-9]\d*) (?P<unit>\w+)(?:, (?P<rest>.+))?')
"""A case that can be a point of a curve, such as `100 watchers, 16 writers`."""


class Point(NamedTuple):
    """The figure of one side in one case."""

    side: str
    color: str
    case: str
    value: float
    low: float
    high: float


def save(picture: Figure, path: Path, caption: str) -> None:
    """Write a picture in the format of the path's suffix."""
    picture.supxlabel(caption, fontsize='small', color='dimgray', parse_math=False)
    with mpl.rc_context({'svg.fonttype': 'none', 'svg.hashsalt': path.name}):
        picture.savefig(path, metadata={'Date': None})


@mpl.rc_context({'text.parse_math': False})
def of_runs(runs: Mapping[str, Sequence[Record]]) -> Figure:
    """A panel for each figure of the runs and their peers. The keys name the runs in the legend.

    Cases that differ in a number form curves, and others bars. Bands and whiskers reach from the lowest run to the
    highest.
    """
    panels: dict[tuple[str, str], list[Point]] = {}
    for (name, records), *colors in zip(runs.items(), OURS, PEERS, strict=False):
        for record in filter(is_shown, records):
            panels.setdefault((record['bench'], record['metric']), []).extend(_points(record, name, colors))
    columns = 2 if len(panels) == 4 else min(COLUMNS, len(panels))
    rows = [list(panels.items())[first : first + columns] for first in range(0, len(panels), columns)]
    heights = [max(3.4 if _unit(points) else 1 + 0.3 * len(points) for _, points in row) for row in rows]
    picture = Figure(figsize=(12, sum(heights) + 1.2), layout='constrained')
    grid = picture.add_gridspec(len(rows), columns, height_ratios=heights)
    styles: dict[tuple[str, str], str] = {}
    for place, ((bench, metric), points) in enumerate(panels.items()):
        axes = picture.add_subplot(grid[place], title=f'{bench}: {heading(metric)}')
        axes.spines[['top', 'right']].set_visible(False)
        if _unit(points):
            _curves(axes, points, styles)
        else:
            _bars(axes, points)
    legend = {
        label: line for axes in picture.axes for line, label in zip(*axes.get_legend_handles_labels(), strict=True)
    }
    picture.legend(legend.values(), legend, loc='outside upper center', ncols=2, frameon=False)
    return picture


def _points(record: Record, run: str, colors: Sequence[str]) -> Iterator[Point]:
    for side, name, color in zip(('', 'peer_'), ('Kubeling', record.get('peer')), colors, strict=True):
        if f'{side}value' in record:
            label = f'{run}: {name}' if run else str(name)
            yield Point(label, color, record['case'], record[f'{side}value'], *range_of(record, side))


def _unit(points: Sequence[Point]) -> str:
    """What the cases count, if all count the same thing and their numbers differ."""
    cases = [case for point in points if (case := NUMBERED.fullmatch(point.case))]
    is_curve = len(cases) == len(points) and len({c['unit'] for c in cases}) == 1 < len({c['number'] for c in cases})
    return cases[0]['unit'] if is_curve else ''


def _curves(axes: Axes, points: Sequence[Point], styles: dict[tuple[str, str], str]) -> None:
    """styles: the style of each side's curves, which the panels share."""
    curves: dict[tuple[str, str], dict[int, Point]] = {}
    for point in points:
        case = NUMBERED.fullmatch(point.case)
        assert case, 'the cases have a unit'
        curves.setdefault((point.side, case['rest'] or ''), {})[int(case['number'])] = point
    for (side, rest), curve in curves.items():
        earlier = sum(other == side for other, _ in styles)
        style = styles.setdefault((side, rest), STYLES[earlier % len(STYLES)])
        numbers = sorted(curve)
        _, colors, _, values, lows, highs = zip(*map(curve.__getitem__, numbers), strict=True)
        axes.plot(numbers, values, style, color=colors[0], label=singular(f'{side}, {rest}' if rest else side))
        axes.fill_between(numbers, lows, highs, color=colors[0], alpha=0.15, linewidth=0)
    axes.set(xlabel=_unit(points), xscale='log')
    measured = sorted({x for curve in curves.values() for x in curve})
    axes.set_xticks(measured, [f'{x:,}' for x in measured])
    axes.xaxis.set_minor_locator(NullLocator())
    lowest = min(point.low for point in points)
    highest = max(point.high for point in points)
    if 0 < 10 * lowest < highest:
        axes.set_yscale('log')
        _plain_numbers(axes.yaxis)
    else:
        axes.set_ylim(min(0, lowest), 1.1 * max(0, highest) or None)
        axes.yaxis.set_major_formatter('{x:,.10g}')
    axes.grid(alpha=0.3)


def _bars(axes: Axes, points: Sequence[Point]) -> None:
    cases: dict[str, list[Point]] = {}
    for point in points:
        cases.setdefault(point.case, []).append(point)
    middles = []
    top = 0.0
    for bars in cases.values():
        for y, bar in ((top + n, bar) for n, bar in enumerate(bars)):
            axes.barh(y, bar.value, 0.9, color=bar.color, label=bar.side)
            axes.hlines(y, bar.low, bar.high, color='black', linewidth=0.8)
            _annotate(axes, number(bar.value), max(bar.high, 0), y)
        middles.append(top + (len(bars) - 1) / 2)
        top += len(bars) + 0.5
    axes.set_yticks(middles, [textwrap.fill(singular(case), 28) for case in cases], fontsize='small')
    axes.set_ylim(top - 0.7, -0.8)
    axes.margins(x=0.25)
    axes.xaxis.set_major_locator(MaxNLocator(3))
    axes.xaxis.set_major_formatter('{x:,.10g}')


def _annotate(axes: Axes, text: str, x: float, y: float) -> None:
    axes.annotate(text, (x, y), (3, 0), textcoords='offset points', va='center', fontsize='small')


def of_advantages(records: Sequence[Record]) -> Figure:
    """Bars of how many times Kubeling is better. A whisker pairs the best run of one side with the other's worst."""
    picture = Figure(figsize=(11, 4.4), layout='constrained')
    found = {(r['case'], r['metric']): r for r in records}
    for axes, (metric, title) in zip(picture.subplots(1, 3, sharey=True), ADVANTAGES.items(), strict=True):
        for y, row in enumerate(ROWS):
            _advantage(axes, y, found[row, metric])
        axes.set(title=title, xscale='log', ylim=(len(ROWS) - 0.4, -0.6))
        axes.set_xlim(min(1, axes.dataLim.x0 * 0.9), axes.dataLim.x1 * 1.7)
        axes.set_yticks(range(len(ROWS)), ROWS.values())
        axes.spines[['top', 'right']].set_visible(False)
        _plain_numbers(axes.xaxis)
    picture.suptitle(f'Kubeling against {records[0]["peer"]}', fontweight='bold')
    return picture


def _advantage(axes: Axes, y: int, r: Record) -> None:
    power = 1 if r['metric'] == 'ops_per_s' else -1  # less CPU and a lower p99 are better
    times = (r['value'] / r['peer_value']) ** power
    ends = [(a / b) ** power for a in range_of(r) for b in range_of(r, 'peer_')]
    axes.barh(y, times - 1, 0.7, left=1, color=OURS[0])
    axes.hlines(y, min(ends), max(ends), color='black', linewidth=0.8)
    _annotate(axes, f'{number(times, 2)}×', max(*ends, 1), y)


def _plain_numbers(axis: Axis) -> None:
    axis.set_major_locator(LogLocator(subs=(1, 2, 5)))
    axis.set_major_formatter('{x:,.10g}')
    axis.set_minor_formatter(NullFormatter())
