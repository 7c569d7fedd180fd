"""Deadlines of many requests on one timer."""

from __future__ import annotations

import asyncio
import ssl
from typing import Any

import pytest

from kapi.flow.deadlines import Deadline, Deadlines


async def held(deadlines: Deadlines, limit_s: float) -> None:
    with Deadline(deadlines, limit_s):
        await asyncio.get_running_loop().create_future()


async def test_a_deadline_cancels_only_its_own_request_whatever_their_order() -> None:
    deadlines = Deadlines()
    loop = asyncio.get_running_loop()
    long = loop.create_task(held(deadlines, 3_600))
    short = [loop.create_task(held(deadlines, limit)) for limit in (0.02, 0.01, 0.03)]
    await asyncio.wait(short)
    for task in short:
        with pytest.raises(TimeoutError):
            task.result()
    assert not long.done()
    long.cancel()
    await asyncio.wait([long])
    deadlines.close()


async def test_a_finished_request_is_not_cancelled_by_its_deadline() -> None:
    deadlines = Deadlines()
    with Deadline(deadlines, 0.01):
        pass
    with pytest.raises(TimeoutError):
        await held(deadlines, 0.02)
    assert not asyncio.current_task().cancelling()
    deadlines.close()


@pytest.mark.parametrize('user', [True, False])
async def test_a_body_that_never_completes_ends_at_the_request_deadline(serve: Any, authority: Any, user: bool) -> None:
    """This also holds for an unknown user, who is refused before the body is read."""
    async with serve(request_timeout_s=0.3) as world, asyncio.timeout(20):
        tls = ssl.create_default_context(cafile=str(authority.directory / 'ca.crt'))
        if user:
            tls.load_cert_chain(*authority.issue('slow', 'admin', 'system:masters'))
        reader, writer = await asyncio.open_connection('localhost', int(world.base.rpartition(':')[2]), ssl=tls)
        writer.write(
            b'POST /api/v1/namespaces/default/configmaps HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n'
            b'Content-Length: 100\r\n\r\n{'
        )
        assert (await reader.readline()).split()[1] == (b'504' if user else b'403')
        writer.close()
