"""An operator with three planted bugs. None of them shows without a fault."""

import asyncio

from children import FINALIZER, account, claim, settings
from kube import Api, Obj, run


async def reconcile(api: Api, database: Obj) -> None:
    name = database['metadata']['name']
    # Bug 1: the cache may show an earlier Database of this name. Its deletion then takes the new one's data.
    if 'deletionTimestamp' in database['metadata']:
        # Bug 2: without the finalizer the Database is gone, so a failed deletion of the claim is never retried.
        await api.patch(f'databases/{name}', {'metadata': {'finalizers': []}})
        await api.delete(f'persistentvolumeclaims/{name}-data')
        return
    await api.patch(f'databases/{name}', {'metadata': {'finalizers': [FINALIZER]}})
    await api.create('persistentvolumeclaims', claim(database))
    # Bug 3: the first Secret is taken as proof that the second exists.
    if await api.create('secrets', account(database, 'admin')):
        await api.create('secrets', account(database, 'app'))
    if not await api.create('configmaps', settings(database)):
        await api.patch(f'configmaps/{name}-settings', {'data': settings(database)['data']})
    await api.patch(f'databases/{name}/status', {'status': {'phase': 'Ready'}})


if __name__ == '__main__':
    asyncio.run(run(reconcile))
