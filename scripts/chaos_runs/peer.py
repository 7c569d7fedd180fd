"""The two stores of `scripts/chaos --vs etcd`. The same client loads both, over etcd's protocol."""

import re
from pathlib import Path

from kcore.env import Env
from kubeling.localstore.links import UNKNOWN
from kubeling.localstore.members import Member
from scripts.chaos_runs.etcd_client import EtcdClient
from scripts.chaos_runs.store import Cluster
from tests.lab.etcd import EtcdMembers

_SENDER = re.compile(rb'^X-PeerURLs: \S+:(\d+)', re.IGNORECASE | re.MULTILINE)


class ComparedCluster(Cluster):
    """Our store, as it is compared with etcd."""

    is_compared = True
    patience_s = 0.05
    """etcd holds a write for 7 s if a dead leader has dropped it. A patient writer would measure only that."""

    def client(self, deadline_s: float) -> EtcdClient:
        return EtcdClient(self.env.rng.sample(self.endpoints, len(self.members)), self.env, deadline_s=deadline_s)

    def writer(self, number: int, deadline_s: float) -> EtcdClient:
        """Each member has a writer of its own, so that a pause does not include a client's search for a member."""
        return self.client_of(self.members[number % len(self.members)], deadline_s)

    def client_of(self, member: Member, deadline_s: float) -> EtcdClient:
        return EtcdClient([member.address], self.env, deadline_s=deadline_s)


class EtcdCluster(ComparedCluster):
    """A real etcd with its default settings, which the variables `ETCD_…` can change."""

    def __init__(self, env: Env, directory: Path, stores: int, program: str) -> None:
        super().__init__(env, directory, stores, ())
        self._etcd = EtcdMembers([program], directory, stores)
        for member, port in zip(self.members, self._etcd.ports, strict=True):
            member.address = ('127.0.0.1', port)

    async def prepare(self) -> None:
        """Put one proxy in front of each member, because etcd tells all its members the same address of it."""
        self._etcd.advertised_ports = [
            await self.links.lay_shared(member.name, port, self._dialer)
            for member, port in zip(self.members, self._etcd.peer_ports, strict=True)
        ]

    def argv(self, member: Member) -> list[str]:
        return self._etcd.argv(member.place - 1)

    def _dialer(self, head: bytes) -> str:
        """The name of the member that has sent an HTTP request.

        All of Raft's messages name their sender. Probes and forwarded renewals of leases do not, so a member that is
        cut off can still send those. Source: etcd's server/etcdserver/api/rafthttp/util.go.
        """
        found = _SENDER.search(head)
        return self.members[self._etcd.advertised_ports.index(int(found[1]))].name if found else UNKNOWN
