"""Chooses the network of a test cluster with real pods."""

import subprocess
import sys
from functools import cache

from kubeling.cluster.settings.model import LOOPBACK, PRIVATE, PodNetwork
from kubeling.cluster.settings.systems import IS_LINUX


@cache
def default_network() -> PodNetwork:
    """Private, unless the machine allows no private addresses. The user's own default does not apply to tests.

    Another process finds that out, because the trial forks, and a test's process has threads.
    """
    argv = [sys.executable, '-P', '-m', 'kubeling.cluster.settings.trial']
    return PRIVATE if IS_LINUX and not subprocess.check_output(argv) else LOOPBACK  # noqa: S603 — our own program
