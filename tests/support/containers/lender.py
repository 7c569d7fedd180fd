"""A pod's program that lends its sockets: it connects or accepts when asked at a Unix socket, and sends the descriptor.

So a test drives both ends of a connection that takes a pod's real way, in any sandbox and on any machine of a lab.
"""

import json
import socket
import sys

PORT = 8080


def serve(path):
    has_ipv6 = sys.argv[2:] == ['dual']
    family = socket.AF_INET6 if has_ipv6 else socket.AF_INET
    listener = socket.create_server(('', PORT), family=family, dualstack_ipv6=has_ipv6, backlog=1024)
    requests = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    requests.bind(path)
    requests.listen()
    print('lending', flush=True)
    asker = requests.accept()[0]
    while request := asker.recv(1000):
        server = json.loads(request)
        try:
            with socket.create_connection(tuple(server)) if server else listener.accept()[0] as sock:
                socket.send_fds(asker, [b'0'], [sock.fileno()])
        except OSError as e:
            asker.send(str(e.errno).encode())


class Lender:
    """The test's side."""

    def __init__(self, path):
        self._line = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._line.connect(path)
        self.close = self._line.close

    def connect(self, server):
        self._line.send(json.dumps(server).encode())
        error, descriptors, _, _ = socket.recv_fds(self._line, 100, 1)
        if not descriptors:
            raise OSError(int(error), 'in the pod')
        return socket.socket(fileno=descriptors[0])

    def accept(self):
        return self.connect(None)


if __name__ == '__main__':
    serve(sys.argv[1])
