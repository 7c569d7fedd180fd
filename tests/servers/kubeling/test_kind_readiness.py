"""What `kind create cluster` does once the components run."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from kcore.env import Env
from kcore.meta.gvk import NODES, SERVICEACCOUNTS
from kubeling.cluster.compat.kind import create
from kubeling.cluster.compat.kind.plan import NodePlan, Plan
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.layout import Layout
from kubeling.testing import Cluster

PLAN = Plan([NodePlan('node-1', {'disk': 'ssd'}, is_tainted=True)], None, {})


@pytest.mark.kubeling
async def test_nodes_are_marked_and_the_account_of_the_default_namespace_is_awaited(tmp_path, monkeypatch):
    monkeypatch.setattr(create, 'up', lambda *_: asyncio.sleep(0))
    env = Env.real()
    layout = Layout(tmp_path)
    account = {'metadata': {'name': 'default', 'namespace': 'default'}}
    async with Cluster(nodes=1, controllers=('gc',)) as cluster:
        shutil.copy(cluster.kubeconfig, layout.kubeconfig)
        await cluster.client.create(SERVICEACCOUNTS, {'metadata': {'name': 'other', 'namespace': 'kube-system'}})
        with pytest.raises(ClusterError, match='in vain for the default ServiceAccount'):
            await create._finish(layout, Plan([], None, {}), 0, env, Progress(env))
        await cluster.client.create(SERVICEACCOUNTS, account)
        await create._finish(layout, PLAN, 0, env, Progress(env))
        node = await cluster.client.get(NODES, 'node-1')
    assert node['metadata']['labels']['disk'] == 'ssd'
    assert create.TAINT in node['spec']['taints']
