"""The form of a row in `calls`, and the conditions under which its call stops."""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from kcore.tracing import seccomp
from kcore.tracing.answers import Answer
from kcore.tracing.seccomp import ALLOW, ERRNO

Rule = Callable[[int, int], bytes]
"""Makes the part of a seccomp filter for the call with a number, from the action that stops a thread.

A filter sees the arguments, but no memory.
"""


def always(number: int, stop: int) -> bytes:
    return seccomp.filter_rule([number], stop)


def if_given(position: int) -> Rule:
    """Stop unless an argument is 0 or NULL."""
    return lambda number, stop: seccomp.answer_if_given(number, position, stop)


def if_flags(position: int, flags: int) -> Rule:
    """Stop if an argument has one of these flags."""
    return lambda number, stop: seccomp.answer_if_any(number, position, flags, stop)


def if_among(values: Mapping[int, Sequence[int]], *, otherwise: Rule | None = None) -> Rule:
    """Stop if the argument at each of these positions has one of its values."""
    if otherwise:
        return lambda number, stop: seccomp.when(number, values, stop) + otherwise(number, stop)
    return lambda number, stop: seccomp.when(number, values, stop, ALLOW)


def unless_among(values: Mapping[int, Sequence[int]]) -> Rule:
    """The opposite of `if_among`."""
    return lambda number, stop: seccomp.when(number, values, ALLOW, stop)


def with_error(error: int, values: Mapping[int, Sequence[int]]) -> Callable[[int], bytes]:
    """Fail without a stop if the argument at each of these positions has one of its values."""
    return lambda number: seccomp.when(number, values, ERRNO | error)


class Row(NamedTuple):
    """One system call."""

    name: str
    x86_64: int
    aarch64: int | None
    """None if that architecture has no such call."""
    handler: Callable[..., Answer] | None
    """A function of the stopped thread. Without one, the call fails with ENOSYS, as on an older kernel."""
    lacks: str = ''
    """How it differs from the call in a real container, in whole sentences. The manual shows this."""
    of: type | None = None
    """The class of which the handler is a method. If the pod has no instance of it, the call does not stop."""
    stops: Rule = always
    """When the handler is needed. Other uses of the call go straight to the kernel."""
    fails: Callable[[int], bytes] | None = None
    """The uses that the filter refuses itself, in every pod."""
