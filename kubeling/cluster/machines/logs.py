"""What the store members' statuses tell about their logs: how far each goes, and which are at odds. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from kstore.member.disputes import Dispute, LogEnd
from kubeling.cluster.machines.members import Status
from kubeling.cluster.machines.roster import Roster
from kubeling.cluster.settings.layout import host_and_port


@dataclass(slots=True)
class StoreLogs:
    """The members' logs by server. A member that is not in the roster has its address as its name."""

    ends: dict[str, LogEnd] = field(default_factory=dict)
    """The ends of the logs of the members that answer, and of those that have stopped over a dispute."""
    older_than: set[tuple[str, str]] = field(default_factory=set)
    """Pairs of a member that has lost entries, and one that it is at odds with for that reason."""
    diverged: set[tuple[str, str]] = field(default_factory=set)
    """Sorted pairs of members that have committed different entries."""
    replaced: set[str] = field(default_factory=set)
    """The servers that run a member which the store has removed."""

    @staticmethod
    def compare(roster: Roster, stores: Mapping[str, Status]) -> StoreLogs:
        """Put together the statuses of the members that answer, by server."""
        logs = StoreLogs()
        names = {host_and_port(roster.store(server)): name for name, server in roster.servers.items()}
        removed = {member for status in stores.values() for member in status['removed']}
        logs.replaced = {name for name, status in stores.items() if status['member'] in removed}
        logs.replaced &= roster.servers.keys()  # a server that was just removed runs for a moment longer
        for name, status in stores.items():
            for row in status['disputes']:
                logs._add(name, names.get(row['address'], row['address']), row)
        logs.ends |= {name: (status['last_term'], status['last_index']) for name, status in stores.items()}
        return logs

    def _add(self, name: str, peer: str, row: Status) -> None:
        if row['log_end']:
            term, index = row['log_end']
            self.ends[peer] = term, index
        if row['kind'] == Dispute.OWN_LOG_OLD:
            self.older_than.add((name, peer))
        elif row['kind'] == Dispute.PEER_LOG_OLD:
            self.older_than.add((peer, name))
        else:
            self.diverged.add((min(name, peer), max(name, peer)))

    @property
    def outdated(self) -> set[str]:
        """The servers whose member comes from an old copy of the disk."""
        return {name for name, _ in self.older_than} | self.replaced

    @property
    def involved(self) -> set[str]:
        """The servers on either side of a dispute."""
        return {name for pair in self.older_than | self.diverged for name in pair} | self.replaced

    @property
    def longest(self) -> str:
        """The server whose log is the most complete one; empty if no log is known."""
        return max(sorted(self.ends), key=self.ends.__getitem__, default='')

    def diverged_from(self, name: str) -> list[str]:
        return sorted(other for pair in self.diverged if name in pair for other in pair if other != name)

    def is_only_behind(self, name: str, leader: str) -> bool:
        """Whether all that is known says that a leader's log has everything of this server's."""
        return name in self.outdated and not self.diverged_from(name) and (leader, name) not in self.older_than
