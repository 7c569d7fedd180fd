"""Three members as processes, started with etcd's flags."""

from __future__ import annotations

import json
import subprocess
import urllib.request
from pathlib import Path
from typing import Any, Self

from tests.support.ports import free_ports
from tests.support.waiting import until_sync


class Store:
    def __init__(self, command: list[str], folder: Path) -> None:
        self._command = command
        self.folder = folder
        self.ports = free_ports(3)
        """The client ports, which also name the members."""
        self._peers = {port: f'http://127.0.0.1:{peer}' for port, peer in zip(self.ports, free_ports(3), strict=True)}
        self._processes: dict[int, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        self.folder.mkdir()
        for port in self.ports:
            self.start(port)
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for port in tuple(self._processes):
            self._kill(port)
        for log in sorted(self.folder.glob('*.log')) if failure else ():
            print(f'--- {log.name}', *log.read_text(errors='replace').splitlines()[-30:], sep='\n')

    def start(self, port: int) -> None:
        url = f'http://127.0.0.1:{port}'
        peer = self._peers[port]
        flags = {
            'name': port,
            'data-dir': self.folder / str(port),
            'listen-client-urls': url,
            'advertise-client-urls': url,
            'listen-peer-urls': peer,
            'initial-advertise-peer-urls': peer,
            'initial-cluster': ','.join(f'{name}={address}' for name, address in self._peers.items()),
        }
        argv = [*self._command, *(f'--{flag}={value}' for flag, value in flags.items())]
        with (self.folder / f'store-{port}.log').open('ab') as log:
            self._processes[port] = subprocess.Popen(argv, stdout=log, stderr=log)

    def leader(self) -> int:
        """The port of the leader, once all running members know it."""

        def look() -> int:
            try:
                found = {port: _status(port) for port in self._processes}
            except OSError:
                return 0
            leaders = {status.get('leader') for status in found.values()}
            return next((port for port, status in found.items() if leaders == {status['header']['member_id']}), 0)

        return int(until_sync(look, every_s=0.2))

    def follower(self) -> int:
        leader = self.leader()
        return next(port for port in self._processes if port != leader)

    def kill_leader(self) -> int:
        port = self.leader()
        self._kill(port)
        return port

    def _kill(self, port: int) -> None:
        process = self._processes.pop(port)
        process.kill()
        process.wait()


def _status(port: int) -> dict[str, Any]:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f'http://127.0.0.1:{port}/v3/maintenance/status', b'{}', timeout=10) as answer:
        return dict(json.load(answer))
