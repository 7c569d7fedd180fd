"""What the tracer keeps of an exec."""

from typing import NamedTuple

from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.loader.elf import Binary
from knode.runtime.tracer.user import User


class Program(NamedTuple):
    """The file of a running program."""

    node: Node
    held: Held | None
    """The open file, if it could be removed while it runs."""
    vector: bytes = b''
    """The auxiliary vector that it got. The kernel's own copy describes the launcher."""


class Launch(NamedTuple):
    """An exec that the kernel has yet to make."""

    name: bytes
    files: list[tuple[Program, Binary]]
    """The program, and its loader if it has one."""
    user: User
    opened: dict[Held, int]
    """The thread's descriptor for each of those files that could be removed before the launcher runs."""
