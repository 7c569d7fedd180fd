"""The store's alarms as etcd's clients see them: NOSPACE and CORRUPT, each with the member that has it.

A member raises and clears its own (see `kstore.member.space` and `kstore.member.verify`). Those that an operator
raises with `Action.ALARM` are replicated, and stay until they are disarmed.
"""

from collections.abc import Callable, Sequence

from kstore.errors import StoreError
from kstore.member.barrier import ReadBarrier
from kstore.member.router import Router
from kstore.member.tickets import Ticket, Tickets
from kstore.state.fsm import StoreFsm
from kstore.wire import Op, pack, success

_KINDS = {'DISK_FULL': 'NOSPACE', 'NOSPACE': 'NOSPACE', 'CORRUPT': 'CORRUPT'}


class Alarms:
    """Lists alarms for one member."""

    def __init__(
        self,
        member: int,
        fsm: StoreFsm,
        tickets: Tickets,
        barrier: ReadBarrier,
        *,
        router: Callable[[], Router],
        own: Callable[[], Sequence[str]],
    ) -> None:
        """`own` names the alarms that this member has raised itself."""
        self._member = member
        self._fsm = fsm
        self._tickets = tickets
        self._barrier = barrier
        self._router = router
        self._own = own

    async def active(self) -> list[tuple[int, str]]:
        """The alarms of the leader, of this member, and those raised by hand. Raises StoreError."""
        body = await self._router().ask(Op.ALARMS, None)
        return sorted({(member, kind) for member, kind in body} | self._mine())

    def serve(self, ticket: Ticket) -> None:
        """Answer a request for alarms at the leader, with the alarms that it knows."""

        def ready(error: StoreError | None) -> None:
            if error is None:
                self._tickets.finish(ticket, success(pack(sorted(self.known()))))
            else:
                self._tickets.retry(ticket, uncertain=False)

        self._barrier.read(ready)

    def known(self) -> set[tuple[int, str]]:
        """The alarms that this member knows without asking: its own, and those raised by hand."""
        return self._fsm.alarms | self._mine()

    def _mine(self) -> set[tuple[int, str]]:
        return {(self._member, _KINDS[name]) for name in self._own() if name in _KINDS}
