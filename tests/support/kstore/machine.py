"""The store's state machine, fed with commands by a test."""

from typing import Any

from kstore.command import Command
from kstore.engine.layers import Engine, Table
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.raft.messages import Entry, EntryKind
from kstore.state.fsm import StoreFsm
from kstore.wire import split_result


class Machine:
    """A state machine and the index it is fed at."""

    def __init__(self, image: SimulatedDisk | None = None) -> None:
        self.image = image or SimulatedDisk()
        self.fsm = StoreFsm(Engine(MemoryBackend(self.image)))

    def do(self, *command: Any, client: int = 0, sequence: int = 1, acked: int = 0, retry: bool = False) -> Any:
        return self.raw(
            Command(command[0], command[1:], client=client, sequence=sequence, acked=acked, retry=retry).encode()
        )

    def raw(self, data: bytes, kind: int = EntryKind.NORMAL) -> Any:
        (result,) = self.fsm.apply([Entry(1, self.fsm.applied_index + 1, kind, data)])
        self.fsm.publish()
        return None if result is None else split_result(result)

    def state(self) -> list[tuple[int, bytes, bytes]]:
        self.fsm._save_to_engine()
        scan = self.fsm.engine.scan
        return [(t, k, v) for t in Table if t is not Table.META for k, v in scan(t)]
