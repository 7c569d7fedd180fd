"""The deadline of a request whose body never ends, or whose client has left."""

import asyncio
import ssl
from typing import Any

import pytest

from kcore.meta.gvk import CONFIGMAPS
from tests.support.kcontrol.user import User
from tests.support.plane import run_virtually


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


@pytest.mark.parametrize(('waits_s', 'is_written'), [(0.09, True), (0.12, False)])
def test_a_write_is_abandoned_a_tenth_of_a_second_after_its_client_has_disconnected(monkeypatch, waits_s, is_written):
    async def scenario(plane):
        storage = plane.server.cache.storage
        create = storage.create

        async def create_slowly(*arguments, **options):
            request.cancel()
            await asyncio.sleep(waits_s)
            return await create(*arguments, **options)

        monkeypatch.setattr(storage, 'create', create_slowly)
        request = plane.start(plane.admin.create(CONFIGMAPS, {'metadata': {'name': 'a', 'namespace': 'default'}}))
        await asyncio.sleep(1)
        assert request.cancelled()
        assert await User(plane).has(CONFIGMAPS, 'a') == is_written

    run_virtually(scenario)
