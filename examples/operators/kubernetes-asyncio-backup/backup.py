"""Runs one Job for each Backup, and records its outcome in the Backup's status."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Any

import aiohttp
from kubernetes_asyncio import client, config, watch

GROUP, VERSION, PLURAL = 'example.com', 'v1', 'backups'
LABEL = 'example.com/backup'
IMAGE = 'example.com/dump:1'
PHASES = {'Complete': 'Succeeded', 'Failed': 'Failed'}
RETRY_S = 10
API_ERRORS = (client.ApiException, aiohttp.ClientError, TimeoutError)
log = logging.getLogger('backup')


class Controller:
    def __init__(self, api: client.ApiClient) -> None:
        self.custom, self.batch = client.CustomObjectsApi(api), client.BatchV1Api(api)
        self.queue: asyncio.Queue[tuple[str, str]] = asyncio.Queue()
        self.queued: set[tuple[str, str]] = set()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self.follow(self.custom.list_cluster_custom_object, GROUP, VERSION, PLURAL))
            group.create_task(self.follow(self.batch.list_job_for_all_namespaces, label_selector=LABEL))
            while True:
                self.queued.remove(key := await self.queue.get())
                try:
                    await self.reconcile(*key)
                except API_ERRORS as error:
                    log.warning('%s/%s will be retried: %s', *key, error)
                    self.enqueue(key, RETRY_S)

    def enqueue(self, key: tuple[str, str], delay_s: float = 0) -> None:
        if key not in self.queued:
            self.queued.add(key)
            asyncio.get_running_loop().call_later(delay_s, self.queue.put_nowait, key)

    async def follow(self, lister: Callable[..., Any], *args: str, **selection: str) -> None:
        """A new watch begins with all existing objects, so changes during an outage are not lost."""
        while True:
            try:
                async with watch.Watch().stream(lister, *args, **selection) as events:
                    async for event in events:
                        meta = event['raw_object']['metadata']
                        owners = [owner for owner in meta.get('ownerReferences', ()) if owner['kind'] == 'Backup']
                        self.enqueue((meta['namespace'], (owners[0] if owners else meta)['name']))
            except API_ERRORS as error:
                log.warning('a watch ended: %s', error)
            await asyncio.sleep(RETRY_S)

    async def reconcile(self, namespace: str, name: str) -> None:
        path = GROUP, VERSION, namespace, PLURAL, name
        backup = await find(self.custom.get_namespaced_custom_object(*path))
        if not backup or 'deletionTimestamp' in backup['metadata']:
            return
        if backup.get('status', {}).get('phase') in PHASES.values():
            return  # its Job may have expired, and must not run again
        wanted = job_for(backup)
        job = await find(self.batch.read_namespaced_job(wanted['metadata']['name'], namespace))
        status = status_of(job or await self.batch.create_namespaced_job(namespace, wanted))
        if status != backup.get('status'):
            await self.custom.patch_namespaced_custom_object_status(
                *path, {'status': status}, _content_type='application/merge-patch+json'
            )


async def find(request: Awaitable[Any]) -> Any:
    try:
        return await request
    except client.ApiException as error:
        if error.status != 404:
            raise
        return None


def job_for(backup: dict[str, Any]) -> dict[str, Any]:
    """The name follows from the Backup, so a repeated create cannot make a second Job."""
    name, uid = backup['metadata']['name'], backup['metadata']['uid']
    owner = {'apiVersion': backup['apiVersion'], 'kind': 'Backup', 'name': name, 'uid': uid, 'controller': True}
    container = {'name': 'dump', 'image': IMAGE, 'env': [{'name': 'DATABASE', 'value': backup['spec']['database']}]}
    return {
        'metadata': {'name': f'backup-{uid}', 'labels': {LABEL: uid}, 'ownerReferences': [owner]},
        'spec': {
            'backoffLimit': 2,
            'activeDeadlineSeconds': 3600,
            'ttlSecondsAfterFinished': 6 * 3600,
            'template': {'spec': {'restartPolicy': 'Never', 'containers': [container]}},
        },
    }


def status_of(job: client.V1Job) -> dict[str, str]:
    for condition in job.status.conditions or ():
        if condition.type in PHASES and condition.status == 'True':
            return {'phase': PHASES[condition.type], 'reason': condition.reason}
    return {'phase': 'Running'}


async def main() -> None:
    try:
        config.load_incluster_config()
    except config.ConfigException:
        await config.load_kube_config()
    async with client.ApiClient() as api:
        await Controller(api).run()


if __name__ == '__main__':
    logging.basicConfig(level=logging.INFO)
    asyncio.run(main())
