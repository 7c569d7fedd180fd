"""Members that can suffer more than signals: each reaches the others through proxies, and has hooks in its disk."""

import json
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from kcore.env import Env
from kubeling.localstore.links import Links
from kubeling.localstore.member import DISK_CHANGED, Controls
from kubeling.localstore.members import Member, Members
from kubeling.localstore.ports import HOST, free_ports, give_back


def controls_of(member: Member) -> Controls:
    return Controls(member.root / f'controls-{member.id}')


def limit_files(member: Member, size: int) -> None:
    """Limit the member's files to `size` bytes, so that writes beyond it fail as on a full disk."""
    controls_of(member).set_file_limit(size)
    member.signal(DISK_CHANGED)


def delay_syncs(member: Member, delay_s: float) -> None:
    controls_of(member).set_sync_delay(delay_s)
    member.signal(DISK_CHANGED)


class FaultyMembers(Members):
    """The members of a store, and the links between them. On Linux they end with the thread that has started them."""

    def __init__(
        self, env: Env, directory: Path, count: int, flags: Sequence[str] = (), *, records: Path | None = None
    ) -> None:
        """records: the directory in which the members record the calls of their clients."""
        super().__init__(env, directory, count, flags)
        self._records = records
        self._inner = [(HOST, port) for port in free_ports(count)]
        self.links = Links()
        self._routes: dict[int, dict[int, int]] = {member.place: {} for member in self.members}
        """For the place of each member: the port of each other member → the proxy that leads there."""

    async def prepare(self) -> None:
        """Start the proxies, which run on the caller's event loop."""
        for member in self.members:
            for other in self.members:
                if other is not member:
                    proxy = await self.links.lay(member.name, other.name, self.inner_address(other)[1])
                    self._routes[member.place][other.address[1]] = proxy

    def inner_address(self, member: Member) -> tuple[str, int]:
        return self._inner[member.place - 1]

    def argv(self, member: Member) -> list[str]:
        hooks = [str(os.getpid()), str(controls_of(member).directory), json.dumps(self._routes[member.place])]
        hooks += [str(self.inner_address(member)[1]), str(self._records or '')]
        return [sys.executable, '-P', '-m', 'kubeling.localstore.member', *hooks, *self.flags_of(member)]

    async def close(self) -> None:
        self.end()
        give_back(port for _, port in self._inner)
        await self.links.close()
