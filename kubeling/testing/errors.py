"""The errors of a test cluster. Failed assertions are AssertionErrors, and refused requests are kclient's errors."""

import os
import re
import sys
import traceback as tracebacks
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from types import FrameType, TracebackType

from kclient.blocking.errors import CommandError, UnsupportedUsage
from kclient.errors import ApiError
from kcore.bad_setting import BadSetting

_PLUMBING = (
    'kubeling.testing.', 'kubeling.guard.', 'kubeling.pytest_guard.', 'kubeling.pytest_plugin.', 'kclient.', 'kcore.',
    'asyncio.', 'concurrent.', 'contextlib.', '_pytest.', 'pluggy.', 'pytest_asyncio.', 'anyio.',
)  # fmt: skip
AS_POD = "If it needs the account or the DNS of a pod, apply its Deployment, and add as_pod='deployment/NAME'."
OUTSIDE_A_POD = re.compile(r'Service host/port is not set|KUBERNETES_SERVICE_HOST|kubernetes\.io/serviceaccount/')
"""Finds the errors of clients that look for the account of a pod."""
_OWN_CLUSTER_REMEDY = (
    'A kubeconfig was loaded before the test cluster ran, as at import or in an earlier fixture, or by its path.\n'
    'Load it without a path, in the test or in a fixture that asks for the cluster.\n'
    'If the test means to use both clusters, mark it with @pytest.mark.kubeling_own_cluster, or use\n'
    '`with kubeling.testing.own_cluster_allowed()`. See `kctl help own-cluster`.'
)


class UsageError(ValueError):
    """The test asked for something that this cluster cannot do."""


class OwnClusterRefused(UsageError):
    """Code under test has tried to reach the user's own cluster."""


def own_cluster_message(attempts: Iterable[str]) -> str:
    listed = ''.join(f'\n  {attempt}' for attempt in dict.fromkeys(attempts))
    return f'the test tried to reach your own cluster. Kubeling refused{listed}\n{_OWN_CLUSTER_REMEDY}'


class ClusterFailed(Exception):
    """A component of the cluster ended without an injected fault."""


class CommandFailed(Exception):
    """A command failed. The message is its output."""


def failure_of_command(message: str) -> Exception:
    """The error for a failed command. What `kctl` lacks is a UsageError, since a test may expect CommandFailed."""
    return UsageError(message) if UnsupportedUsage.ADVICE in message else CommandFailed(message)


@contextmanager
def as_usage() -> Iterator[None]:
    try:
        yield
    except (BadSetting, CommandError, ValueError) as e:
        raise UsageError(str(e)) from None


def is_plumbing(frame: FrameType) -> bool:
    """Whether a stack frame belongs to the fixture's internals, which tracebacks hide."""
    return _module(frame).startswith(_PLUMBING)


def is_users(frame: FrameType) -> bool:
    """Whether a stack frame belongs neither to Python nor to an installed package or program."""
    path = frame.f_code.co_filename
    is_pythons = _module(frame).partition('.')[0] in sys.stdlib_module_names and path.startswith((sys.base_prefix, '<'))
    is_installed = '-packages/' in path or os.path.dirname(path) == os.path.dirname(sys.executable)
    return not (is_pythons or is_installed or is_plumbing(frame))


def users_line(innermost: FrameType | None) -> str:
    """`FILE:LINE` of the user's innermost call on a stack; empty if there is none."""
    frames = tracebacks.walk_stack(innermost) if innermost else ()
    return next((f'{frame.f_code.co_filename}:{line}' for frame, line in frames if is_users(frame)), '')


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
