"""The operator of buggy.py without its bugs."""

import asyncio

from children import FINALIZER, account, claim, settings
from kube import Api, Obj, run


async def reconcile(api: Api, database: Obj) -> None:
    name = database['metadata']['name']
    database = await api.get(f'databases/{name}')
    if not database:
        return
    if 'deletionTimestamp' in database['metadata']:
        await api.delete(f'persistentvolumeclaims/{name}-data')
        await api.patch(f'databases/{name}', {'metadata': {'finalizers': []}})
        return
    await api.patch(f'databases/{name}', {'metadata': {'finalizers': [FINALIZER]}})
    await api.create('persistentvolumeclaims', claim(database))
    await api.create('secrets', account(database, 'admin'))
    await api.create('secrets', account(database, 'app'))
    if not await api.create('configmaps', settings(database)):
        await api.patch(f'configmaps/{name}-settings', {'data': settings(database)['data']})
    await api.patch(f'databases/{name}/status', {'status': {'phase': 'Ready'}})


if __name__ == '__main__':
    asyncio.run(run(reconcile))
