"""The errors of a test cluster. Failed assertions are AssertionErrors, and refused requests are kclient's errors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType, TracebackType

from kclient.blocking.errors import CommandError, Lacking
from kclient.errors import ApiError
from kcore.tasks import BadSetting

_PLUMBING = (
    'kubeling.testing.', 'kubeling.pytest_plugin.', 'kclient.', 'kcore.', 'asyncio.', 'concurrent.', 'contextlib.',
    '_pytest.', 'pluggy.', 'pytest_asyncio.', 'anyio.',
)  # fmt: skip


class UsageError(ValueError):
    """The test asked for something that this cluster cannot do."""


class ClusterFailed(Exception):
    """A component of the cluster ended without an injected fault."""


class CommandFailed(Exception):
    """A command failed. The message is its output."""


def failure_of_command(message: str) -> Exception:
    """The error for a failed command. What `kctl` lacks is a UsageError, since a test may expect CommandFailed."""
    return UsageError(message) if Lacking.ADVICE in message else CommandFailed(message)


@contextmanager
def as_usage() -> Iterator[None]:
    try:
        yield
    except (BadSetting, CommandError, ValueError) as e:
        raise UsageError(str(e)) from None


def is_plumbing(frame: FrameType) -> bool:
    """Whether a stack frame belongs to the fixture's internals, which tracebacks hide."""
    return _module(frame).startswith(_PLUMBING)


def _module(frame: FrameType) -> str:
    return f'{frame.f_globals.get("__name__")}.'


def own_frames(error: BaseException, traceback: TracebackType | None) -> TracebackType | None:
    """Return a traceback without the fixture's internal frames.

    None if the fixture was not involved, or if the error is a bug in it.
    """
    entries: list[TracebackType] = []
    while traceback is not None:
        entries.append(traceback)
        traceback = traceback.tb_next
    if not any(_module(entry.tb_frame).startswith('kubeling.testing.') for entry in entries):
        return None
    is_assertion = isinstance(error, AssertionError) and error.args  # our own `assert`s have no message
    is_answer = is_assertion or isinstance(error, UsageError | CommandFailed | ApiError)
    origin = next(entry.tb_frame for entry in reversed(entries) if not _module(entry.tb_frame).startswith('asyncio.'))
    if not is_answer and is_plumbing(origin):
        return None
    for entry in reversed([entry for entry in entries if not is_plumbing(entry.tb_frame)] or entries[-1:]):
        traceback = TracebackType(traceback, entry.tb_frame, entry.tb_lasti, entry.tb_lineno)
    return traceback
