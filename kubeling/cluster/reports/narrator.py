"""Watches a running cluster, and prints a line when a part's health, the leader, a node or a pod's place changes.

This module only observes. A story (`HealthStory`, `ClusterStory`) remembers the last state, and words each change.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from functools import partial
from typing import NoReturn

from kclient.api import Client
from kclient.informer import Informer, strip_managed_fields
from kclient.kubeconfig import load
from kcore.contracts.simulation import REAL_NODES
from kcore.env import Env
from kcore.meta.gvk import LEASES, NODES, PODS
from kcore.tasks import start_restarting, stop
from kubeling.cluster.pki.credentials import CONTEXT_ALIAS
from kubeling.cluster.reports.checks import check_of
from kubeling.cluster.reports.health import Part
from kubeling.cluster.reports.narration import ClusterStory, HealthStory, Say
from kubeling.cluster.reports.roles import LEASE_NAMESPACE, LEASE_OF
from kubeling.cluster.settings.layout import Layout

CHECK_S = 3.0
"""The pause between two checks of a part, which are much of an idle cluster's work.

A check gives up after 6 s without an answer, so a frozen part is named within 9 s.
"""
MOVES_S = 0.5
"""The interval at which the pods that have moved are reported."""

Parts = Callable[[], Sequence[Part]]
"""Returns the parts that the cluster has now."""


async def narrate(layout: Layout, parts: Parts, env: Env, say: Say) -> None:
    """Report the cluster's changes until cancelled."""
    async with asyncio.TaskGroup() as group:
        start_restarting(group, 'health', partial(_follow_parts, layout, parts, HealthStory(say), env), env)
        if layout.is_server:  # an agent may not read these objects
            start_restarting(group, 'objects', partial(_follow_objects, layout, ClusterStory(say), env), env)


async def _follow_objects(layout: Layout, story: ClusterStory, env: Env) -> None:
    # At the common port, a frozen API server would keep these watches for much longer.
    config = load(layout.kubeconfig, env, f'{CONTEXT_ALIAS}-1' if layout.in_terminals else None)
    async with Client(config, env, user_agent='kctl') as client, asyncio.TaskGroup() as group:
        election = f'metadata.name={LEASE_OF["manager-leader"]}'
        followed = [
            (Informer(client, LEASES, namespace=LEASE_NAMESPACE, field_selector=election), story.lease_changed),
            (Informer(client, NODES, label_selector=REAL_NODES), story.node_changed),
        ]
        if layout.in_terminals:  # several machines may have too many pods for one more copy of them all
            followed.append((Informer(client, PODS, transform=strip_managed_fields), story.pod_changed))
        for informer, handler in followed:
            informer.on_change(handler)
            start_restarting(group, informer.resource.plural, informer.run, env)
        while layout.in_terminals:
            await asyncio.sleep(MOVES_S)
            story.report_moves()


async def _follow_parts(layout: Layout, parts: Parts, story: HealthStory, env: Env) -> NoReturn:
    """Check each part in a task of its own, so that a silent one does not delay the news about the others."""

    async def follow(part: Part) -> NoReturn:
        async with contextlib.aclosing(check_of(part, layout, env)) as check:
            while True:
                story.found(part, await check.run())
                await asyncio.sleep(CHECK_S)

    tasks: dict[Part, asyncio.Task[NoReturn]] = {}
    async with asyncio.TaskGroup() as group:
        while True:
            current = parts()
            await stop(*(tasks.pop(part) for part in tasks.keys() - current))
            story.expect(current)
            for part in current:
                if part not in tasks:
                    tasks[part] = start_restarting(group, part.name, partial(follow, part), env)
            await asyncio.sleep(CHECK_S)
