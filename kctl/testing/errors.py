"""The errors of a test cluster. Failed assertions are AssertionErrors, and refused requests are kclient's errors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kcore.tasks import BadSetting
from kctl.errors import CliError


class UsageError(ValueError):
    """The test asked for something that this cluster cannot do."""


class ClusterFailed(Exception):
    """A component of the cluster ended without an injected fault."""


@contextmanager
def as_usage() -> Iterator[None]:
    try:
        yield
    except (BadSetting, CliError, ValueError) as e:
        raise UsageError(str(e)) from None
