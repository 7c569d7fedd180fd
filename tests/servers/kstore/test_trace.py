"""A running member logs its slow writes."""

from collections.abc import Awaitable, Callable
from typing import Any

from structlog.testing import capture_logs

Stores = Callable[..., Awaitable[Any]]


async def test_a_member_with_trace_ms_logs_each_slow_write(stores: Stores):
    store = await stores(1, trace_ms=0.0001)
    client = await store.client()
    with capture_logs() as logs:
        await client.put(b'/slow', b'1')
    assert [line['command'] for line in logs if line['event'] == 'slow write' and line.get('key') == '/slow'] == ['put']
