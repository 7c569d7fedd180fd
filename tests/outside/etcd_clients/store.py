"""Three members as processes, started with etcd's flags."""

import json
import urllib.request
from pathlib import Path
from typing import Any

from tests.lab.etcd import EtcdMembers
from tests.lab.waiting import until_sync


class Store(EtcdMembers):
    def __init__(self, command: list[str], folder: Path) -> None:
        super().__init__(command, folder, 3)

    def __exit__(self, failure: object, *_: object) -> None:
        super().__exit__()
        for log in sorted(self.folder.glob('*.log')) if failure else ():
            print(f'--- {log.name}', *log.read_text(errors='replace').splitlines()[-30:], sep='\n')

    def _running_ports(self) -> list[int]:
        return [self.ports[n] for n in self.processes]

    def leader(self) -> int:
        """The port of the leader, once all running members know it."""

        def look() -> int:
            try:
                found = {port: _status(port) for port in self._running_ports()}
            except OSError:
                return 0
            leaders = {status.get('leader') for status in found.values()}
            return next((port for port, status in found.items() if leaders == {status['header']['member_id']}), 0)

        return int(until_sync(look, every_s=0.2))

    def follower(self) -> int:
        leader = self.leader()
        return next(port for port in self._running_ports() if port != leader)

    def kill_leader(self) -> int:
        """Kill the leader, and return the number with which `start` brings it back."""
        n = self.ports.index(self.leader())
        self.kill(n)
        return n


def _status(port: int) -> dict[str, Any]:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f'http://127.0.0.1:{port}/v3/maintenance/status', b'{}', timeout=10) as answer:
        return dict(json.load(answer))
