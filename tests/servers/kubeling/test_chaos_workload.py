"""The judge of `kctl chaos run`, with a real API server."""

import pytest

from kcore import tasks
from kcore.meta.gvk import CONFIGMAPS
from kubeling.chaos.churn import Churn
from kubeling.chaos.workload import Workload
from tests.lab.waiting import until


@pytest.mark.kubeling
@pytest.mark.parametrize('damage', ['', 'lost', 'watch missed', 'watch out of order'])
async def test_the_judge_finds_exactly_what_went_wrong(cluster, damage):
    churn = Churn(cluster.client, 'default', lambda write: None, 0.1)
    watcher = tasks.start_detached('watch', churn.watch())
    await tasks.first(churn.write('w'), until(lambda: len(churn.deleted) > 2))
    seen = churn.watches[0].seen
    match damage:
        case 'lost':
            await cluster.client.delete(CONFIGMAPS, 'w-0', 'default')
        case 'watch missed':
            seen.remove(min(churn.written))
        case 'watch out of order':
            seen.append(seen[0])
    figures = await Workload({'api-1': churn}).judge(10)
    await tasks.stop(watcher)
    assert ', '.join(name for name, count in figures.items() if count) == damage
