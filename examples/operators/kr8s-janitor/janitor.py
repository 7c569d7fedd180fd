"""Deletes preview namespaces when they are older than their label example.com/ttl-hours."""

import asyncio
import logging
from datetime import UTC, datetime

import httpx
import kr8s.asyncio
from kr8s.asyncio.objects import Namespace

TTL = 'example.com/ttl-hours'
CHECK_INTERVAL_S = 1800
API_ERRORS = (kr8s.ServerError, kr8s.APITimeoutError, httpx.TransportError)
log = logging.getLogger('janitor')


async def main() -> None:
    api = await kr8s.asyncio.api()
    while True:
        try:
            async for namespace in api.get(Namespace, label_selector=TTL):
                if expired(namespace, datetime.now(UTC)):
                    await delete(namespace)
        except API_ERRORS as error:
            log.warning('cannot list namespaces: %s', error)
        await asyncio.sleep(CHECK_INTERVAL_S)


def expired(namespace: Namespace, now: datetime) -> bool:
    hours = namespace.labels[TTL]
    if not hours.isdecimal():
        log.warning('%s: %s must be a number, not %r', namespace.name, TTL, hours)
        return False
    age = now - datetime.fromisoformat(namespace.metadata.creationTimestamp)
    return age.total_seconds() >= int(hours) * 3600 and 'deletionTimestamp' not in namespace.metadata


async def delete(namespace: Namespace) -> None:
    """The precondition spares a namespace whose label has changed since the list."""
    options = {'preconditions': {'resourceVersion': namespace.metadata.resourceVersion}}
    try:
        async with namespace.api.call_api('DELETE', url=f'namespaces/{namespace.name}', json=options):
            log.info('deleted %s', namespace.name)
    except API_ERRORS as error:
        log.warning('cannot delete %s: %s', namespace.name, error)


if __name__ == '__main__':
    logging.basicConfig(level=logging.INFO)
    asyncio.run(main())
