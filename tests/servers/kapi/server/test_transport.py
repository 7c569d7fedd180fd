"""Several requests on one connection to a running API server."""

import asyncio
import contextlib
import re
import ssl

from kapi.history.notes import CURRENT_REQUEST_NOTE, OWN_WRITE

MAPS = '/api/v1/namespaces/default/configmaps'


async def test_pipelined_requests_get_the_bytes_that_aiohttp_would_write(world, authority, monkeypatch):
    tls = ssl.create_default_context(cafile=authority.directory / 'ca.crt')
    tls.load_cert_chain(*authority.issue('pipelining', 'admin', 'system:masters'))
    asked = [
        f'{method} {path} HTTP/1.{minor}\r\nHost: x\r\nConnection: keep-alive\r\nAudit-Id: é\r\n{more}'
        for method in ('GET', 'HEAD')
        for path in ('/api/v1/namespaces/default', f'{MAPS}/none', '/livez', f'{MAPS}?limit=x')
        for minor in (0, 1)
        for more in ('\r\n', 'Accept: application/yaml\r\n\r\n', 'Content-Length: 2\r\n\r\n{}')
    ] + [f'GET {MAPS} HTTP/1.1\r\nHost: x\r\nAudit-Id: last\r\nConnection: close\r\n\r\n']

    async def answers():
        reader, writer = await asyncio.open_connection('127.0.0.1', int(world.base.rpartition(':')[2]), ssl=tls)
        writer.write(''.join(asked).encode())
        with contextlib.closing(writer):
            return re.sub(rb'Date: .*', b'Date', await reader.read())

    ours = await answers()
    monkeypatch.setattr('kapi.server.respond._usual', lambda *_: None)
    assert ours == await answers()
    assert ours.count(b'Audit-Id') == len(asked)


async def test_a_request_does_not_inherit_the_attribution_of_the_one_before(world, api):
    seen = []
    world.server.on_request = lambda _: seen.append(CURRENT_REQUEST_NOTE.get())
    await api.post(MAPS, {'metadata': {'name': 'a'}})
    await api.get(MAPS)
    assert seen == [OWN_WRITE, OWN_WRITE]
