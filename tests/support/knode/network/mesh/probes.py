"""Asks a pod on a simulated machine to probe other pods."""

import json
import socket

PROTOCOLS = ('TCP', 'UDP')


def ask(path, probes, attempt):
    with socket.socket(socket.AF_UNIX) as sock:
        sock.connect(path)
        sock.sendall(json.dumps([probes, attempt]).encode())
        sock.shutdown(socket.SHUT_WR)
        return json.loads(sock.recv(1 << 16))
