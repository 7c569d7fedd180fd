"""Makes a write through one API process count at once in the others that share its port.

Authentication, authorization, admission and discovery read the watch cache as it is. A client cannot choose its
process, so its next request may reach one whose cache lacks the RoleBinding or the webhook that it has just created.
"""

from collections.abc import Awaitable

import structlog

from kapi.flow.inflight import EXEMPT_PATHS
from kapi.server.context import Context
from kapi.storage.base import StorageUnavailable
from kcore.network.deadlines import Deadline

log = structlog.get_logger('kapi.request')

REFRESH_S = 1.0
"""The longest wait for the cache. Without a store, a process must still serve what a lone one serves from its cache."""


def see_earlier_writes(ctx: Context) -> Awaitable[None] | None:
    """Bring the cache up to the store's revision, if the port is shared. Health probes do not wait."""
    if not ctx.server.config.permit_port_sharing or ctx.info.path.startswith(EXEMPT_PATHS):
        return None
    return _refresh(ctx)


async def _refresh(ctx: Context) -> None:
    try:
        with Deadline(ctx.server.deadlines, REFRESH_S):
            await ctx.server.cache.fresh()
    except (StorageUnavailable, TimeoutError) as e:
        log.info('a request goes on with a cache that may lag', path=ctx.info.path, err=repr(e))
    else:
        ctx.is_cache_fresh = True
