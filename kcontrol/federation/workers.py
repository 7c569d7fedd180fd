"""The worker loop that reconciles the keys of each of the hub's queues."""

from collections.abc import Awaitable, Callable, Hashable
from typing import NoReturn

import structlog

from kclient.errors import AlreadyExists, ClientError, Conflict, NotFound
from kclient.informer import Informer
from kclient.queue import WorkQueue
from kclient.store import Store

log = structlog.get_logger('kcontrol.federation')

RETRY_CAP_S = 15.0


class Pending(Exception):
    """The reconcile has to wait, mostly for a cache to fill."""


def filled(informer: Informer) -> Store:
    """The informer's store. Raises Pending until it has synced."""
    if not informer.has_synced:
        raise Pending(informer.resource.qualified)
    return informer.store


async def work[K: Hashable](queue: WorkQueue[K], reconcile: Callable[[K], Awaitable[None]]) -> NoReturn:
    while True:
        key = await queue.get()
        try:
            await reconcile(key)
            queue.forget(key)
        except (Pending, Conflict, AlreadyExists, NotFound) as e:
            log.debug('reconcile is repeated', object=str(key), err=str(e))
            queue.add_rate_limited(key, shared=False)
        except ClientError as e:
            log.warning('reconcile failed', object=str(key), err=f'{type(e).__name__}: {e}')
            queue.add_rate_limited(key)
        except Exception as e:
            log.error('reconcile crashed', object=str(key), err=f'{type(e).__name__}: {e}', exc_info=e)
            queue.add_rate_limited(key)
        finally:
            queue.done(key)
