"""The picture of `bench watch --plot`: events per second and p99 over the number of watchers."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

import matplotlib as mpl
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, NullFormatter

from bench.common import Figures, Result

CASE = re.compile(r'(\d+) watchers, (\d+) writers')
PANELS = {
    'events_per_s': 'Events per second (higher is better)',
    'p99_ms': 'p99 from put to delivery, ms (lower is better)',
}


def curves(results: Iterable[Result]) -> dict[str, dict[int, Figures]]:
    """Store → number of watchers → figures, of the cases with several writers."""
    found: dict[str, dict[int, Figures]] = {}
    for result in results:
        if case := CASE.fullmatch(result.case):
            for store, figures in filter(None, [('Kubeling', result.figures), result.peer]):
                found.setdefault(store, {})[int(case[1])] = figures
    return found


def draw(stores: dict[str, dict[int, Figures]], path: Path, caption: str) -> None:
    """Draw the chart. Lines are medians, and bands reach from the lowest run to the highest."""
    picture = Figure(figsize=(10, 4), layout='constrained')
    picture.supxlabel(caption, fontsize='small')
    for axes, (metric, title) in zip(picture.subplots(1, 2), PANELS.items(), strict=True):
        for store, points in stores.items():
            watchers = sorted(points)
            runs = [points[n].values[metric] for n in watchers]
            axes.plot(watchers, [points[n].median(metric) for n in watchers], marker='o', label=store)
            axes.fill_between(watchers, [*map(min, runs)], [*map(max, runs)], alpha=0.2)
        axes.set(title=title, xlabel='watchers', xscale='log', yscale='log')
        axes.yaxis.set_major_locator(LogLocator(subs=(1, 3)))
        for axis in (axes.xaxis, axes.yaxis):
            axis.set_major_formatter('{x:,.10g}')
            axis.set_minor_formatter(NullFormatter())
        axes.grid(alpha=0.3)
        axes.legend()
    with mpl.rc_context({'svg.fonttype': 'none', 'svg.hashsalt': 'watch'}):
        picture.savefig(path, format='svg', metadata={'Date': None})
