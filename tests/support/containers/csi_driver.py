"""A CSI node plugin with its registrar. It answers in the test's process, and mounts through a privileged pod."""

import asyncio
import os

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection

from kcore import protobuf
from kcore.protobuf import message

KUBELET = '/var/lib/kubelet'
ZONE = 'example.com/zone'
STAGE = 1
EXPAND = 3


class Driver:
    def __init__(self, name, root, shell):
        """root: the node's directory. shell: runs a script where /var/lib/kubelet is a Bidirectional mount."""
        self.name = name
        self._shell = shell
        self._registry = root / KUBELET[1:] / 'plugins_registry'
        self._server = None
        self.device = ''
        """The block device that it publishes in place of a tmpfs."""
        self.calls = []
        """The method and the fields of each call."""
        self.timeouts = {}
        """The header `grpc-timeout` of each method's last call."""

    async def start(self):
        folder = os.open(self._registry, os.O_PATH)  # the whole path may be too long for a socket
        self._server = await asyncio.start_unix_server(self._serve, f'/proc/self/fd/{folder}/{self.name}')
        os.close(folder)

    def stop(self):
        self._server.close()
        (self._registry / self.name).unlink(missing_ok=True)

    def requests(self, method):
        return [fields for name, fields in self.calls if name == method]

    async def _serve(self, reader, writer):
        connection = H2Connection(H2Configuration(client_side=False))
        method = ''
        body = b''
        connection.initiate_connection()
        try:
            while data := await reader.read(1 << 16):
                for event in connection.receive_data(data):
                    if isinstance(event, events.RequestReceived):
                        method = dict(event.headers)[b':path'].decode().rpartition('/')[2]
                        self.timeouts[method] = dict(event.headers).get(b'grpc-timeout')
                    elif isinstance(event, events.DataReceived):
                        body += event.data
                    elif isinstance(event, events.StreamEnded):
                        reply = await self._answer(method, body[5:])
                        connection.send_headers(event.stream_id, [(':status', '200')])
                        connection.send_data(event.stream_id, b'\0' + len(reply).to_bytes(4) + reply)
                        connection.send_headers(event.stream_id, [('grpc-status', '0')], end_stream=True)
                writer.write(connection.data_to_send())
        except ConnectionError:  # the agent closes without a goodbye
            return
        finally:
            writer.close()

    async def _answer(self, method, request):
        fields = {}
        for number, _, value in protobuf.fields(request):
            fields.setdefault(number, []).append(value)
        paths = {number: values[0].decode() for number, values in fields.items() if str(values[0]).startswith("b'/")}
        source = f'--bind {paths[3]}' if 3 in paths else '-t tmpfs inline'
        scripts = {
            'NodeStageVolume': 'grep -q {0} /proc/mounts || mount -t tmpfs staged {0}'.format(paths.get(3)),
            'NodePublishVolume': 'grep -q {0} /proc/mounts || (mkdir {0}; mount {1} {0})'.format(paths.get(4), source),
            **dict.fromkeys(('NodeUnpublishVolume', 'NodeUnstageVolume'), f'umount {paths.get(2)}'),
        }
        if self.device:
            scripts = {
                'NodePublishVolume': 'test -b {0} || (touch {0}; mount --bind {1} {0})'.format(
                    paths.get(4), self.device
                ),
                'NodeUnpublishVolume': 'umount {0}; rm {0}'.format(paths.get(2)),
            }
        if method in scripts:
            await asyncio.to_thread(self._shell, scripts[method])
        self.calls.append((method, fields))
        return {
            'GetInfo': message((1, b'CSIPlugin'), (2, self.name.encode()), (4, b'1.0.0')),
            'NodeGetInfo': message((1, b'id-1'), (2, 8), (3, message((1, message((1, ZONE.encode()), (2, b'a')))))),
            'NodeGetCapabilities': message(*((1, message((1, message((1, n))))) for n in (STAGE, EXPAND))),
        }.get(method, b'')


def as_map(entries):
    """The map in the values of a repeated field."""
    return {entry[1].decode(): entry[2].decode() for entry in map(protobuf.by_number, entries)}
