"""The process ids that a container sees. They are the machine's, except that one process has the number 1.

The kernel writes the ids of threads into memory, and reads them from futexes, so they cannot all be renumbered. For the
same reason the machine's id of process 1 stays valid as a second name.
Source: pid_namespaces(7).
"""

from typing import Literal

Kind = Literal['own', 'pod', 'machine', 'alias']
"""Which process has the number 1.

own:      The container's first process.
pod:      The shim, in the part of the pause container (shareProcessNamespace).
machine:  The machine's process 1 (hostPID).
alias:    None, because a program of the machine is not made to be process 1. But a call that names 1 reaches it.
"""


class PidNamespace:
    """Translates between the machine's ids and those of some containers. A negative id is that of a process group."""

    def __init__(self, kind: Kind, init: int) -> None:
        self.kind = kind
        self.init = init
        """The machine's id of the process that 1 names."""
        self.has_init = kind in {'own', 'pod'}
        """Whether the tracer has to give that process the number and the rules of process 1."""

    def is_init(self, pid: int) -> bool:
        return self.has_init and pid == self.init

    def real(self, pid: int) -> int:
        """The machine's id for one that a program has given."""
        return pid * self.init if abs(pid) == 1 else pid

    def shown(self, pid: int) -> int:
        """The id that a program gets for one of the machine."""
        return pid // self.init if self.is_init(abs(pid)) else pid
