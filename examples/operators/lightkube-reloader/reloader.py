"""Rolls a Deployment out again when the ConfigMap in its label example.com/reload changes."""

import asyncio
import hashlib
import json
import logging
from collections.abc import Callable
from contextlib import aclosing, suppress
from typing import Any

from httpx2 import HTTPError
from lightkube import ALL_NS, ApiError, AsyncClient
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.core_v1 import ConfigMap

LABEL = 'example.com/reload'
CHECKSUM = 'example.com/config-checksum'
GATHER_S = 5
RETRY_S = 10
RESYNC_S = 600
log = logging.getLogger('reloader')


async def main() -> None:
    """Events only start a pass, which reads the current state. So a lost or repeated event does no harm."""
    client, changed = AsyncClient(), asyncio.Event()
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(watch(client, ConfigMap, changed.set))
            group.create_task(watch(client, Deployment, changed.set, labels={LABEL: None}))
            while True:
                changed.clear()
                pause_s = RESYNC_S if await reconcile_all(client) else RETRY_S
                with suppress(TimeoutError):
                    async with asyncio.timeout(pause_s):
                        await changed.wait()
                await asyncio.sleep(GATHER_S)  # a burst of edits becomes one rollout
    finally:
        await client.close()


async def watch(client: AsyncClient, kind: type, notify: Callable[[], None], **selection: Any) -> None:
    while True:
        try:
            async with aclosing(client.watch(kind, namespace=ALL_NS, **selection)) as events:
                async for _ in events:
                    notify()
        except (HTTPError, KeyError) as error:  # before 0.18, lightkube raises KeyError when a watch expires
            log.warning('the watch of %s ended: %s', kind.__name__, error)
        await asyncio.sleep(RETRY_S)


async def reconcile_all(client: AsyncClient) -> bool:
    """Returns whether all Deployments are up to date."""
    try:
        deployments = client.list(Deployment, namespace=ALL_NS, labels={LABEL: None})
        return all([await reconcile(client, deployment) async for deployment in deployments])
    except HTTPError as error:
        log.warning('the pass failed: %s', error)
        return False


async def reconcile(client: AsyncClient, deployment: Deployment) -> bool:
    meta = deployment.metadata
    try:
        config = await client.get(ConfigMap, meta.labels[LABEL], namespace=meta.namespace)
        checksum = hashlib.sha256(json.dumps([config.data, config.binaryData], sort_keys=True).encode()).hexdigest()
        if (deployment.spec.template.metadata.annotations or {}).get(CHECKSUM) != checksum:
            patch = {'spec': {'template': {'metadata': {'annotations': {CHECKSUM: checksum}}}}}
            await client.patch(Deployment, meta.name, patch, namespace=meta.namespace)
    except (ApiError, ValueError) as error:  # the latter for an empty label
        log.warning('%s/%s: %s', meta.namespace, meta.name, error)
        return False
    return True


if __name__ == '__main__':
    logging.basicConfig(level=logging.INFO)
    asyncio.run(main())
