"""The picture of a run: the latency of each write, the faults, the roles and the elections."""

import math
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import Patch
from matplotlib.ticker import LogFormatter

from kubeling.chaos.timeline import Election, Role, Timeline, Write

ROW_S = 70.0
"""The most seconds in one row. A longer run is wrapped, so that an election stays wide enough to see."""
ROWS_MAX = 12
NAMES_MAX = 45
"""The most faults in one row whose names fit."""
SLOW_S = 0.1
"""A write that takes longer is drawn as a line from its start to its end."""
TERM_SHARE = 0.06
"""The share of a row's width that the name of a term needs."""
ROLES = {Role.LEADER: '#1b7f3b', Role.FOLLOWER: '#cfe8d5', Role.LEADERLESS: '#f5a300', Role.SILENT: '#55595e'}
OUTCOMES = {True: ('acknowledged write', '#1f6fb2'), False: ('write without a response', '#c62828')}
BAND = '#c62828'
STAR: dict[str, Any] = {
    'marker': '*',
    'markersize': 14,
    'color': '#ffd600',
    'markeredgecolor': 'black',
    'linestyle': '',
}


class _PlainLogFormatter(LogFormatter):
    """Labels the ticks between the powers of ten on a narrow axis, with plain numbers."""

    def __call__(self, x: float, pos: int | None = None) -> str:
        return super().__call__(x, pos) and f'{x:,.10g}'


def draw(timelines: Mapping[str, Timeline], path: Path, title: str) -> None:
    """Draw the runs of the named stores below each other, on the same scales. The path's suffix gives the format."""
    seconds = max(timeline.ended - timeline.began for timeline in timelines.values())
    latencies = [_latency_ms(write) for timeline in timelines.values() for write in timeline.writes]
    limits = (min(latencies, default=1) / 1.5, max(latencies, default=100) * 2)
    rows = min(math.ceil(seconds / ROW_S), ROWS_MAX)
    panels = rows * len(timelines)
    picture = Figure(figsize=(12, 1.2 + 3.4 * panels), layout='constrained')
    axes = iter(picture.subplots(2 * panels, height_ratios=[3, 2] * panels))
    for name, timeline in timelines.items():
        for row in range(rows):
            above = next(axes)
            below = next(axes)
            below.sharex(above)
            above.set(xlim=(seconds * row / rows, seconds * (row + 1) / rows), yscale='log', ylim=limits)
            above.set_ylabel(f'{name}\nlatency, ms')
            _writes(above, timeline)
            _roles(below, timeline)
            _elections(above, below, timeline)
            _faults(above, below, timeline)
    picture.axes[-1].set_xlabel('seconds')
    dots = [Line2D([], [], marker='.', linestyle='', color=color, label=label) for label, color in OUTCOMES.values()]
    lanes = [Patch(color=color, label=role) for role, color in ROLES.items()]
    victim = Patch(fill=False, edgecolor=BAND, label='has the fault')
    handles = [*dots, *lanes, victim, Line2D([], [], label='wins an election', **STAR)]
    picture.legend(handles=handles, loc='outside lower center', ncols=len(handles), frameon=False, fontsize='small')
    picture.suptitle(title, fontweight='bold')
    with mpl.rc_context({'svg.fonttype': 'none'}):
        picture.savefig(path, dpi=120)


def _latency_ms(write: Write) -> float:
    return 1000 * (write.ended - write.began)


def _writes(axes: Axes, timeline: Timeline) -> None:
    zero = timeline.began
    left, right = axes.get_xlim()
    visible = [write for write in timeline.writes if write.ended - zero >= left and write.began - zero <= right]
    for is_acknowledged, (_, color) in OUTCOMES.items():
        writes = [write for write in visible if write.is_acknowledged == is_acknowledged]
        starts = [write.began - zero for write in writes]
        # As vectors, the dots of ten minutes would take 50 MB.
        axes.plot(starts, list(map(_latency_ms, writes)), '.', color=color, markersize=1.5, rasterized=True)
        slow = [write for write in writes if write.ended - write.began > SLOW_S]
        waits = [[(write.began - zero, _latency_ms(write)), (write.ended - zero, _latency_ms(write))] for write in slow]
        axes.add_collection(LineCollection(waits, color=color, alpha=0.3, linewidth=1, rasterized=True))
    axes.yaxis.set_major_formatter('{x:,.10g}')
    axes.yaxis.set_minor_formatter(_PlainLogFormatter())
    axes.tick_params(labelbottom=False)
    axes.grid(axis='y', alpha=0.3)


def _roles(axes: Axes, timeline: Timeline) -> None:
    zero = timeline.began
    end = timeline.ended
    for place, changes in timeline.roles.items():
        shown = [(moment, role) for moment, role in changes if moment < end]
        moments = [moment for moment, _ in shown]
        spans = [(began - zero, ended - began) for began, ended in pairwise([*moments, end])]
        axes.broken_barh(spans, (place - 0.3, 0.6), facecolors=[ROLES[role] for _, role in shown])
    axes.set_yticks(list(timeline.roles), [f'member {place}' for place in timeline.roles], fontsize='small')
    axes.set_ylim(len(timeline.roles) + 0.6, 0.4)


def _elections(above: Axes, below: Axes, timeline: Timeline) -> None:
    """Mark each winner with a star and its term, and draw an arrow to it from the lane of the leader before."""
    left, right = below.get_xlim()
    for (_, before), (term, winner) in pairwise(sorted(timeline.elections.items())):
        moment = winner.moment - timeline.began
        if not left <= moment <= right:
            continue
        star = (moment, winner.place)
        above.axvline(moment, color=ROLES[Role.LEADER], linestyle='--', linewidth=1)
        below.plot(*star, **STAR)
        if before.place != winner.place:
            below.annotate(
                '', star, (moment, before.place), arrowprops={'arrowstyle': '-|>', 'color': 'black', 'shrinkB': 6}
            )
        if _end_of_lead(timeline, winner) - winner.moment > TERM_SHARE * (right - left):
            below.annotate(
                f'term {term}', star, (8, 0), textcoords='offset points', va='center', color='white', size='small'
            )


def _end_of_lead(timeline: Timeline, winner: Election) -> float:
    return next((moment for moment, _ in timeline.roles[winner.place] if moment > winner.moment), timeline.ended)


def _faults(above: Axes, below: Axes, timeline: Timeline) -> None:
    zero = timeline.began
    left, right = above.get_xlim()
    visible = [strike for strike in timeline.strikes if strike.ended - zero >= left and strike.began - zero <= right]
    name_width = (right - left) / NAMES_MAX
    name_at = -math.inf
    for strike in visible:
        began = max(strike.began - zero, left)
        ended = strike.ended - zero
        above.axvspan(began, ended, color=BAND, alpha=0.14 if strike.hit_leader else 0.05, linewidth=0)
        above.axvline(began, color=BAND, linewidth=0.5)
        for place in timeline.roles.keys() if strike.place is None else timeline.roles.keys() & {strike.place}:
            below.broken_barh([(began, ended - began)], (place - 0.45, 0.9), facecolors='none', edgecolors=BAND)
        if len(visible) <= NAMES_MAX:
            name_at = max(began, name_at + name_width)  # the name of a short fault pushes the next one aside
            on_top = above.get_xaxis_transform()
            above.text(name_at, 1.02, strike.kind, transform=on_top, rotation=30, rotation_mode='anchor', size='small')
