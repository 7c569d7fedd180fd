"""Starts the members of an etcd on loopback, or those of another program that takes etcd's flags."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Self

from kubeling.localstore.members import Member, kill
from kubeling.localstore.ports import HOST, free_ports


class EtcdMembers:
    """The members of a new cluster, numbered from 0. All run inside a `with` block, which does not wait for a leader.

    Member `n` has its data in `folder/etcd-n`, and logs to `folder/etcd-n.log`.
    """

    def __init__(self, command: Sequence[str], folder: Path, count: int = 1, *, scheme: str = 'http') -> None:
        """command: the program with the flags that all members get. scheme: of the clients' URLs."""
        self._command = command
        self.folder = folder
        self.ports = free_ports(count)
        """The port at which each member serves its clients."""
        self.urls = [f'{scheme}://127.0.0.1:{port}' for port in self.ports]
        self.peer_ports = free_ports(count)
        self.advertised_ports = self.peer_ports
        """The port at which the others reach each member. A caller may put those of its proxies here."""
        self.members = [Member(n, n, (HOST, port), folder, 'etcd') for n, port in enumerate(self.ports)]

    def __enter__(self) -> Self:
        self.folder.mkdir(parents=True, exist_ok=True)
        for n in range(len(self.ports)):
            self.start(n)
        return self

    def __exit__(self, *_: object) -> None:
        kill(*self.members)

    def argv(self, n: int) -> list[str]:
        """The command line of a member, also for a caller that keeps its processes itself."""
        peers = [f'http://127.0.0.1:{port}' for port in self.advertised_ports]
        cluster = ','.join(f'etcd-{i}={peer}' for i, peer in enumerate(peers))
        return [
            *self._command,
            f'--name=etcd-{n}',
            f'--data-dir={self.folder}/etcd-{n}',
            f'--listen-client-urls={self.urls[n]}',
            f'--advertise-client-urls={self.urls[n]}',
            f'--listen-peer-urls=http://127.0.0.1:{self.peer_ports[n]}',
            f'--initial-advertise-peer-urls={peers[n]}',
            f'--initial-cluster={cluster}',
        ]

    @property
    def processes(self) -> dict[int, subprocess.Popen[bytes]]:
        """The members that were started and not killed."""
        return {member.place: member.process for member in self.members if member.process}

    def start(self, n: int) -> None:
        self.members[n].start(self.argv(n), new_session=False)

    def kill(self, n: int) -> None:
        """Send a member SIGKILL, if it runs, and wait for its end."""
        kill(self.members[n])
