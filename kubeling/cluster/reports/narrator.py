"""The process that observes a cluster in three terminals, and prints to one of them what `narration` makes of it."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import NoReturn

from kclient.api import Client
from kclient.informer import Informer, strip_managed_fields
from kclient.kubeconfig import load
from kcore.contracts.simulation import REAL_NODES
from kcore.env import Env
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.tasks import start_restarting
from kstore.client import StoreClient
from kstore.errors import StoreError
from kubeling.cluster.directory.processes import running
from kubeling.cluster.plan import Plan
from kubeling.cluster.reports.narration import Answer, ClusterStory, Say, StoreStory
from kubeling.cluster.reports.status import LEASE_NAMESPACE, LEASE_OF
from kubeling.cluster.settings.components import name_of
from kubeling.cluster.settings.layout import Layout

LOOK_S = 0.5
"""The interval at which each store member is asked, and at which the pods that have moved are reported."""
SILENCE_S = 3.0
"""How long a store member whose process runs may be silent before it counts as lost."""


async def narrate(layout: Layout, env: Env, say: Say) -> None:
    """Report the cluster's changes until cancelled."""
    store = StoreStory(layout.settings.stores, say)
    cluster = ClusterStory(say)
    async with Client(load(layout.kubeconfig, env), env, user_agent='kctl') as client, asyncio.TaskGroup() as group:
        election = f'metadata.name={LEASE_OF["manager-leader"]}'
        followed = (
            (Informer(client, LEASES, namespace=LEASE_NAMESPACE, field_selector=election), cluster.lease_changed),
            (Informer(client, NODES, label_selector=REAL_NODES), cluster.node_changed),
            (Informer(client, PODS, transform=strip_managed_fields), cluster.pod_changed),
        )
        for informer, handler in followed:
            informer.on_change(handler)
            start_restarting(group, informer.resource.plural, informer.run, env)
        for n in range(1, layout.settings.stores + 1):
            start_restarting(group, name_of('store', n), partial(_follow_member, layout, n, store, env), env)
        while True:
            await asyncio.sleep(LOOK_S)
            cluster.report_moves()


async def _follow_member(layout: Layout, n: int, story: StoreStory, env: Env) -> NoReturn:
    """Ask a store member for its state again and again. Its process id shows a restart between two questions."""
    name = name_of('store', n)
    tls = Plan(layout, env).store_identity().client
    while True:
        process = running(layout, name, env)
        if process:
            with contextlib.suppress(StoreError):  # which is reported as the loss of the member
                async with StoreClient([layout.address('store', n)], env, tls=tls, deadline_s=SILENCE_S) as client:
                    while process == running(layout, name, env):
                        status = await client.status()
                        story.answered(name, Answer(status['term'], leads=status['leader'] == status['member']))
                        await asyncio.sleep(LOOK_S)
        story.failed(name)
        await asyncio.sleep(LOOK_S)
