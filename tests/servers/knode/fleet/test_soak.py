"""The verdicts of scripts/soak pass on a healthy cluster and fail on a broken one."""

import argparse
import asyncio
from unittest.mock import AsyncMock

import pytest

from kcore.meta.gvk import CONFIGMAPS, PODS
from kubeling.cluster.errors import ClusterError
from tests.endurance.soak import __main__ as soak
from tests.endurance.soak import churn as soak_churn
from tests.support.knode.fleet.simulator import with_fleet


@with_fleet()
async def test_the_soak_ledger_detects_lost_writes(fleet):
    ledger = soak_churn.Ledger(fleet.api)
    for _ in range(soak_churn.COUNTERS + 1):
        await ledger.write()
    await fleet.api.delete(CONFIGMAPS, 'ledger-1', 'default')
    await fleet.api.patch(CONFIGMAPS, 'ledger-0', {'data': {'n': '0'}}, 'default')
    await ledger.write()
    await ledger.verify()
    assert [problem.split()[0] for problem in ledger.lost] == ['ledger-1', 'ledger-0']


@with_fleet(everything=True)
async def test_churn_converges_unless_a_pod_is_unready_or_left_over(fleet):
    churn = soak_churn.Churn(fleet.api, 3, seed=1, workloads=2)
    await churn.begin()
    for _ in range(6):
        await churn.change_workload()
        await churn.flap_node()
        await asyncio.sleep(1)
    await churn.recover_nodes()
    await asyncio.sleep(30)
    assert await churn.differences() == []
    await fleet.annotate(PODS, min(await fleet.pods()), 'ready', 'false')
    await fleet.run('stray')
    await asyncio.sleep(1)
    assert {'daemon: numberReady is 2, not 3', 'Pod stray is left over'} < {*await churn.differences()}


@with_fleet()
async def test_a_soak_fails_while_a_victim_has_escaped_all_its_kills(fleet):
    run = soak.Soak(None, fleet.api, argparse.Namespace(minutes=1, rate=1, nodes=5, seed=1))
    outcomes = [ClusterError('no component is store-leader'), 'manager-1 got SIGKILL', 'store-1 got SIGKILL']
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(soak, 'kill_component', AsyncMock(side_effect=outcomes))
        patch.setattr(run, '_sample', AsyncMock())
        verdicts = []
        for _ in outcomes:
            await run._kill()
            verdicts.append(await run._judge_ends())
    assert verdicts == [False, False, True]
