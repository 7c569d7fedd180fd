"""`python -m bench suite`: whether the last of 1,000 tests with the fixture `cluster` cost more than the first.

Each test creates a Deployment and waits until it is available. The first and the last tenth of the run are compared by
their peak of resident memory, and by the mean time of a test, which includes the collections of garbage.
"""

from collections.abc import Sequence

from bench.cluster import run_pytest
from bench.common import Settings
from bench.figures import Figures, emit
from tests.lab import progress

TEST_S = 0.5
"""About how long a test takes."""
TESTS = """
import json, os, time, pytest
from tests.lab.localcluster import workload
from tests.lab.usage import rss_mb

@pytest.mark.parametrize('n', range({count}))
async def test_deployment(cluster, n):
    await cluster.apply(dict(workload(f'web-{{n}}', replicas=2), apiVersion='apps/v1', kind='Deployment'))
    await cluster.eventually(f'deployment/web-{{n}}', 'Available')
    with open('calls', 'a') as calls:
        print(json.dumps([time.time(), time.process_time(), rss_mb(os.getpid())]), file=calls)
"""


def _cost(readings: Sequence[Sequence[float]]) -> dict[str, float]:
    """The figures of consecutive tests. The time counts from the end of the first, which may have loaded modules."""
    wall_s, cpu_s, memory_mb = zip(*readings, strict=True)
    tests = len(readings) - 1
    return {
        'rss_mb': max(memory_mb),
        'ms': 1000 * (wall_s[-1] - wall_s[0]) / tests,
        'cpu_ms': 1000 * (cpu_s[-1] - cpu_s[0]) / tests,
    }


def run(settings: Settings) -> None:
    count = 3 if settings.smoke else 1000
    compared = max(2, count // 10)
    progress.only_step(f'{count} tests', count * TEST_S)
    readings = run_pytest(TESTS.format(count=count))
    first = _cost(readings[:compared])
    last = _cost(readings[-compared:])
    ratios = {name: last[name] / first[name] for name in first}
    for case, values in ((f'first {compared}', first), (f'last {compared}', last), ('last / first', ratios)):
        figures = Figures()
        figures.add(**values)
        emit('suite', case, figures)
