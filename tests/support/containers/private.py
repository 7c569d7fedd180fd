"""A server and a client in the pods of a private network."""

import asyncio
import contextlib

from tests.support.containers.policies import settled

SERVER = """
import socket, sys, threading
def serve(listener):
    while True:
        with listener.accept()[0] as sock:
            try:
                sock.recv(4096)
                sock.sendall(f'HTTP/1.0 200 OK\\r\\n\\r\\n{socket.gethostname()} {sock.getpeername()[0]}'.encode())
            except OSError:
                pass
for port in sys.argv[1:]:
    threading.Thread(target=serve, args=[socket.create_server(('', int(port)))]).start()
"""
"""A web server that answers with its host name and its client's address."""
CLIENT = """
import socket, sys, time
for target in sys.argv[1:]:
    host, _, port = target.partition(':')
    while True:
        try:
            with socket.create_connection((host, int(port))) as sock:
                sock.sendall(b'GET / HTTP/1.0\\r\\nHost: site.test\\r\\n\\r\\n')
                print(sock.makefile().read().rpartition('\\n')[2])
            break
        except OSError:
            time.sleep(0.1)
"""


async def serve(pods, name, *ports, container=(), probe=(), **spec):
    container = {
        'readinessProbe': {'tcpSocket': {'port': ports[0], **dict(probe)}, 'periodSeconds': 1},
        **dict(container),
    }
    await pods.create(
        name, 'python3', '-c', SERVER, *map(str, ports), image='small-python', container=container, **spec
    )
    return (await pods.ready(name))['status']


async def from_pod(pods, name, *targets, **spec):
    return (await pods.output(name, 'python3', '-c', CLIENT, *targets, image='small-python', **spec)).splitlines()


async def from_machine(host, port, wanted):
    async def wrong(_):
        try:
            reader, writer = await asyncio.open_connection(host, port)
            with contextlib.closing(writer):
                writer.write(b'GET / HTTP/1.0\r\nHost: site.test\r\n\r\n')
                found = (await reader.read()).decode()
        except OSError as e:
            found = str(e)
        return None if found.endswith(f'\n{wanted}') else (host, port, found)

    await settled(wrong)
