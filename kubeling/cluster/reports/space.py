"""Finds out whether the built-in store refuses writes for lack of space, and says how to make room."""

import asyncio
import math
from collections.abc import Mapping
from typing import Any

from kcore.env import Env
from kstore.client import StoreClient
from kstore.errors import StoreError
from kstore.member.space import CLEAR_SHARE
from kubeling.cluster.directory import hints
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout, MachineLayout

ASK_TIMEOUT_S = 3.0
MIB = 1 << 20


async def shortages(layout: Layout, env: Env) -> list[str]:
    """A message for each alarm of space that a member of this data directory has. A silent member has none."""
    statuses = await asyncio.gather(*(_status(layout, env, n) for n in range(1, layout.settings.stores + 1)))
    found = []
    over_quota = [status for status in statuses if _is_over_quota(status)]
    if over_quota:
        found.append(_quota_message(layout, max(over_quota, key=lambda status: status['db_used_bytes'])))
    if any('DISK_FULL' in status.get('alarms', ()) for status in statuses):
        found.append(
            'the store has the alarm DISK_FULL, and refuses all writes but deletions.\n'
            f'  Free space on the file system of {layout.data}, but delete no file of the store.'
        )
    return found


async def _status(layout: Layout, env: Env, number: int) -> Mapping[str, Any]:
    tls = ClusterPlan(layout, env).store_identity().client
    try:
        async with StoreClient([layout.address('store', number)], env, tls=tls, deadline_s=ASK_TIMEOUT_S) as client:
            return await client.status()
    except StoreError:
        return {}


def _is_over_quota(status: Mapping[str, Any]) -> bool:
    """An operator can raise NOSPACE too. Then it comes without SPACE_LOW, and these remedies would not end it."""
    return {'NOSPACE', 'SPACE_LOW'} <= set(status.get('alarms', ()))


def _quota_message(layout: Layout, status: Mapping[str, Any]) -> str:
    quota_mb = status['quota_bytes'] // MIB
    used_mb = status['db_used_bytes'] / MIB
    # A multiple of the quota stays the same while the state changes a little, so the message is not printed again.
    raised = f'KSTORE_QUOTA_MB={quota_mb * max(2, math.ceil(1.5 * used_mb / quota_mb))}'
    if isinstance(layout, MachineLayout):
        restart = f'start each server again with {raised} in its environment'
    else:
        restart = f'{hints.cluster(layout, "down")}; {raised} {hints.cluster(layout, "up")}'
    return (
        f'the store has the alarm NOSPACE: it has reached its quota of {quota_mb} MiB, and refuses all writes but '
        'deletions. `kctl help operations` shows how to find what takes the space.\n'
        f'  Either delete large objects until it uses less than {CLEAR_SHARE:.0%} of that, which takes effect within '
        f'20 s: {hints.kctl()} delete KIND NAME\n'
        f'  Or raise the quota, at this and each later start: {restart}'
    )
