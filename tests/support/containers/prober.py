"""The pods of `test_network.py`. It answers on ports 80 and 81, by TCP and UDP, with the client's address.

It also probes on request. Requests come by the Unix socket in its first argument, which no policy blocks.
"""

import asyncio
import json
import socket
import sys

PATIENCE_S, GRACE_S = 0.4, 0.05
"""How long to wait for another of the expected answers, and then for unexpected ones."""


class Stream(asyncio.Protocol):
    def connection_made(self, transport):
        self.data_received = transport.write
        transport.write(transport.get_extra_info('peername')[0].encode())


class Datagrams(asyncio.DatagramProtocol):
    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, addr):
        self.transport.sendto(addr[0].encode(), addr)


async def probe(address, port, protocol='TCP', source='', request=''):
    """The address that the server has seen, or its answer to `request`; empty if it has refused."""
    loop = asyncio.get_running_loop()
    with socket.socket(type=socket.SOCK_STREAM if protocol == 'TCP' else socket.SOCK_DGRAM) as sock:
        sock.setblocking(False)
        sock.bind((source, 0))
        try:
            await loop.sock_connect(sock, (address, port))
            if request or protocol == 'UDP':
                sock.send(request.encode() or b'?')
            return (await loop.sock_recv(sock, 100)).decode()
        except ConnectionError:
            return ''


async def probe_all(probes, attempt):
    """Run probes concurrently. probes: the arguments of `probe`, each with whether an answer is expected."""
    tasks = [asyncio.ensure_future(probe(*target)) for target, _ in probes]
    expected = {task for task, (_, wanted) in zip(tasks, probes, strict=True) if wanted}
    await asyncio.sleep(0)  # the probes dial first, which takes long in a traced pod on a busy machine
    while expected:
        answered, expected = await asyncio.wait(expected, timeout=PATIENCE_S * attempt)
        if not answered:
            break
    await asyncio.wait(tasks, timeout=GRACE_S)
    return ['' if task.cancel() else task.result() for task in tasks]


async def serve(reader, writer):
    writer.write(json.dumps(await probe_all(*json.loads(await reader.read()))).encode())
    writer.close()


async def main():
    loop = asyncio.get_running_loop()
    for port in (80, 81):
        await loop.create_server(Stream, '0.0.0.0', port)
        await loop.create_datagram_endpoint(Datagrams, ('0.0.0.0', port))
    await (await asyncio.start_unix_server(serve, sys.argv[1])).serve_forever()


if __name__ == '__main__':
    asyncio.run(main())
