"""A batch of pod writes."""

import asyncio
from types import SimpleNamespace

import pytest

from kclient.election import Deposed
from kcontrol.pods import delete_pods
from kcore.meta.gvk import PODS


async def test_a_write_that_fails_while_its_worker_is_cancelled_does_not_hide_the_cancellation():
    async def delete(resource, pod, **_):
        if pod['metadata']['name'] == 'slow':
            await asyncio.Event().wait()
        asyncio.get_running_loop().call_soon(worker.cancel)
        raise Deposed('the lease is lost')

    slow, failing = ({'metadata': {'name': name}} for name in ('slow', 'failing'))
    worker = asyncio.create_task(
        delete_pods(SimpleNamespace(delete=delete), PODS, slow, [slow, failing], is_final=True)
    )
    with pytest.raises(asyncio.CancelledError):
        await worker
