"""Addresses of pods, and a server that echoes their datagrams."""

import asyncio
import os
from typing import Any

A = '127.64.0.2'
B = '127.64.0.3'
HOST = f'127.{70 + os.getpid() % 20}.{os.getpid() // 20 % 250}.7'
"""The address of a program on the host's network."""


class Echo(asyncio.DatagramProtocol):
    """Answers with the client's address and what it has said."""

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self.transport.sendto(addr[0].encode() + b' ' + data, addr)
