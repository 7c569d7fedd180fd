"""Who has a role in a local cluster: the store's leader and a follower, and the leading manager and scheduler.

All members or API servers are asked at once, so that one with a fault does not hide the answer of the others.
"""

import asyncio
import contextlib
from collections.abc import Coroutine, Iterable
from dataclasses import replace
from typing import Any

from kclient.api import Client
from kclient.errors import ClientError
from kclient.kubeconfig import ClientConfig, load
from kcore import tasks
from kcore.env import Env
from kcore.meta.gvk import LEASES
from kstore.client import StoreClient
from kstore.errors import StoreError
from kubeling.cluster.directory.faults import FaultFiles, components_in
from kubeling.cluster.directory.processes import state_of
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports.narration import holder_of
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout

ASK_TIMEOUT_S = 3.0
LEASE_NAMESPACE = 'kube-system'
LEASE_OF = {'manager-leader': 'kube-controller-manager', 'scheduler-leader': 'kube-scheduler'}
STORE_LEADER = 'store-leader'
STORE_FOLLOWER = 'store-follower'
ROLES = (STORE_LEADER, STORE_FOLLOWER, *LEASE_OF)


async def holders(layout: Layout, env: Env) -> dict[str, str | None]:
    """The component that has each role, or None. It takes at most ASK_TIMEOUT_S."""
    leaders = (STORE_LEADER, *LEASE_OF)
    found = dict(zip(leaders, await asyncio.gather(*(holder(layout, role, env) for role in leaders)), strict=True))
    found[STORE_FOLLOWER] = follower_of(found[STORE_LEADER], layout, env)
    return {role: found[role] for role in ROLES}


async def holder(layout: Layout, role: str, env: Env) -> str | None:
    """The component that has a role. One that is down has none, even while its Lease lasts."""
    if role == STORE_LEADER:
        return await store_leader(layout, env)
    if role == STORE_FOLLOWER:
        return follower_of(await store_leader(layout, env), layout, env)
    name: str | None
    if layout.settings.is_upstream:
        name = f'{LEASE_OF[role]}-1'  # there is no election, and the Lease would have the program's name
    else:
        name = await lease_holder(layout, LEASE_OF[role], env)
    return name if name and state_of(layout, name, env) != 'down' else None


def require_own_store(layout: Layout, who: str) -> None:
    """Raise ClusterError for a member or a role of an external store."""
    if who.startswith('store-') and layout.settings.storage:
        raise ClusterError('this cluster uses an external store; manage its members with its own tools.')


async def store_leader(layout: Layout, env: Env) -> str | None:
    """The member that leads, such as `store-2`. A deposed one may still claim to, so the latest term counts."""
    tls = ClusterPlan(layout, env).store_identity().client

    async def ask(number: int) -> tuple[int, bool]:
        """A member's term, and whether it leads."""
        address = layout.address('store', number)
        with contextlib.suppress(StoreError, TimeoutError, OSError):
            async with (
                asyncio.timeout(ASK_TIMEOUT_S),
                StoreClient([address], env, tls=tls, deadline_s=ASK_TIMEOUT_S, follow_leader=False) as client,
            ):
                status = await client.status()
            return status['term'], status['leader'] == status['member']
        return 0, False

    members = _running_members(layout, env)
    answers = dict(zip(members, await asyncio.gather(*map(ask, members.values())), strict=True))
    latest = max(answers.values(), default=None)
    return next((name for name, (term, leads) in answers.items() if leads and (term, leads) == latest), None)


def follower_of(leader: str | None, layout: Layout, env: Env) -> str | None:
    """The first running member that does not lead and has no fault. Without a leader, none follows."""
    in_force = FaultFiles(layout, env).in_force()
    excluded = {leader, *components_in((one.fault.victim for one in in_force), layout)}
    return next((name for name in _running_members(layout, env) if leader and name not in excluded), None)


def _running_members(layout: Layout, env: Env) -> dict[str, int]:
    """The number of each member that is neither down nor frozen, by its name."""
    members = (component for component in all_components(layout) if component.role == 'store')
    return {member.name: member.number for member in members if state_of(layout, member.name, env) == 'running'}


async def lease_holder(layout: Layout, lease: str, env: Env) -> str | None:
    """The component that holds a leader election Lease; None when it is free or no API server can read it."""

    async def ask(config: ClientConfig) -> str | None:
        with contextlib.suppress(ClientError):
            async with Client(config, env, user_agent='kctl') as client:
                return holder_of(await client.get(LEASES, lease, LEASE_NAMESPACE))
        return None

    with contextlib.suppress(ClientError, TimeoutError):
        config = load(layout.kubeconfig, env)
        urls = layout.api_urls() if layout.in_terminals else config.servers  # its kubeconfig lacks the first one's own
        async with asyncio.timeout(ASK_TIMEOUT_S):
            asked = (ask(replace(config, servers=(url,), origin=None)) for url in urls)
            return await _first_answer(asked) or None
    return None


async def _first_answer(questions: Iterable[Coroutine[Any, Any, str | None]]) -> str | None:
    """The first result that is not None."""
    asking = [tasks.start_detached('question', question) for question in questions]
    try:
        async for asked in asyncio.as_completed(asking):
            if (answer := asked.result()) is not None:
                return answer
        return None
    finally:
        await tasks.stop(*asking)
