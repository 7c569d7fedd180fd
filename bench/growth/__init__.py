"""Finds superlinear cost: runs every case at its usual size and at ten times that.

A figure's `growth` is what one item costs in the larger run, as a part of what it costs in the smaller one: 1 is
linear, 10 is quadratic. The longest hold of an event loop and the cost of one small operation are not divided by the
size, so their `growth` is 1 if the size does not matter. `bench.growth.holds` shows how a case measures them.

A new case is one entry in `CASES` of a module here.
"""

from collections.abc import Callable
from dataclasses import dataclass

from bench.common import Settings
from bench.figures import Figures, emit
from bench.growth import holds
from tests.lab import progress

TIMES = 10
SMOKE_FRACTION = 50


@dataclass(frozen=True)
class Case:
    """An operation whose cost is measured at its `usual` count or size, and at a larger one."""

    name: str
    usual: int
    measure: Callable[[int], Figures]
    """Measures the costs at a given size, such as seconds of CPU and memory."""


def run(settings: Settings) -> None:
    from bench.growth import api, api_beside_kubernetes, managers, node, store, store_beside_etcd, workloads  # noqa: PLC0415 — they need `Case`

    cases = (*api.CASES, *managers.CASES, *node.CASES, *workloads.CASES, *store.CASES)
    wanted = [case for case in cases if settings.wants('growth', case.name)]
    with holds.recording():
        for case in progress.steps(wanted, 30, '{0.name}'):
            _compare(case, smoke=settings.smoke)
    store_beside_etcd.run(settings)
    api_beside_kubernetes.run(settings)


def _compare(case: Case, *, smoke: bool) -> None:
    usual = max(case.usual // SMOKE_FRACTION, 2) if smoke else case.usual
    small = case.measure(usual)
    large = case.measure(usual * TIMES)
    for size, figures in ((usual, small), (usual * TIMES, large)):
        emit('growth', f'{case.name}/{size}', figures)
    growth = Figures()
    for name in small.values:
        before = small.median(name)
        items = 1 if name.endswith(holds.UNDIVIDED) else TIMES
        if before:
            growth.add(**{name: large.median(name) / before / items})
    emit('growth', f'{case.name}/growth', growth)
