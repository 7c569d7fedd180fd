"""Three Raft cores elect a leader and commit a command, with no socket, file or clock.

    python examples/store/raft_in_memory.py

A core only decides. Each `Ready` tells its caller what to send, store and apply. Here a queue is the network, a dict is
the disk and a list is the state machine; `kstore/replication` does the same with real ones. Every run is the same.
"""

import random
from collections import deque

from kstore.raft.config import RaftConfig
from kstore.raft.core import RaftCore, Ready, StoredState
from kstore.raft.messages import ConfState, Entry, HardState, Message, MessageType, SnapshotMeta
from kstore.raft.roles import Role

MEMBERS = (1, 2, 3)
EMPTY_DISK = StoredState(HardState(term=0, vote=0, commit=0), SnapshotMeta(0, 0, ConfState(voters=MEMBERS)), entries=())


class Member:
    """A core, with its disk and its state machine."""

    def __init__(self, member_id: int, network: deque[Message]) -> None:
        self.core = RaftCore(RaftConfig(id=member_id), EMPTY_DISK, random.Random(member_id))  # noqa: S311 — timeouts
        self.network = network
        self.stored_state = EMPTY_DISK.hard_state
        self.stored_log: dict[int, Entry] = {}
        self.applied: list[bytes] = []

    def carry_out(self, ready: Ready) -> None:
        """Do the work in the order that makes Raft safe: a vote or an acknowledgement leaves only once it is stored."""
        name = f'member {self.core.id}'
        self.network.extend(ready.send_now)
        if ready.hard_state:
            self.stored_state = ready.hard_state
        for entry in ready.entries:
            self.stored_log[entry.index] = entry
            print(f'{name} stores entry {entry.index}: {entry.data!r}')
        self.network.extend(ready.send_after_sync)
        for entry in ready.committed:
            if entry.data:  # a new leader commits an empty entry first
                self.applied.append(entry.data)
                print(f'{name} applies entry {entry.index}: {entry.data!r}')
        if ready.soft_state:
            print(f'{name} is {ready.soft_state.role.name.lower()} in term {ready.soft_state.term}')
        self.core.advance()


def run_one_tick(members: dict[int, Member], network: deque[Message]) -> None:
    """Advance each core's time, and deliver messages until none is left."""
    for member in members.values():
        member.core.tick()
    while True:
        for member in members.values():
            while ready := member.core.ready():
                member.carry_out(ready)
        if not network:
            return
        message = network.popleft()
        print(f'    {message.frm} -> {message.to} {MessageType(message.type).name}')
        members[message.to].core.step(message)


def main() -> None:
    network = deque[Message]()
    members = {member_id: Member(member_id, network) for member_id in MEMBERS}

    print('# An election')
    while not (leaders := [member for member in members.values() if member.core.role is Role.LEADER]):
        run_one_tick(members, network)

    print('# A commit')
    leaders[0].core.propose(b'x = 1')
    while not all(member.applied for member in members.values()):
        run_one_tick(members, network)


if __name__ == '__main__':
    main()
