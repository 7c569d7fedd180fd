"""The releases of a client library that its adaptation was tested with."""

import os
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from importlib import metadata
from pathlib import Path

from kubeling.testing.errors import UsageError

Point = Callable[[Path], None]
"""Points a library at the cluster of a kubeconfig."""
UNTESTED = 'KUBELING_UNTESTED_CLIENTS'
"""The variable that lists the libraries that are used without a trial."""


@dataclass(frozen=True, slots=True)
class Library:
    name: str
    oldest: str
    newest: str
    """The newest tested release, including those that only add further digits: `1.45` includes 1.45.2."""

    @property
    def is_imported(self) -> bool:
        """Whether the library is imported and installed. A user's module of the same name has no distribution."""
        return self.name in sys.modules and bool(_version(self.name))

    @property
    def needs_trial(self) -> bool:
        """Whether the process has imported a release that was not tested, and for which the user does not vouch."""
        if not self.is_imported or self.name in os.environ.get(UNTESTED, '').split(','):
            return False
        installed = _digits(_version(self.name))
        newest = _digits(self.newest)
        return installed < _digits(self.oldest) or installed[: len(newest)] > newest

    def refusal(self, problem: str, other_remedy: str = '') -> UsageError:
        """The error for an installed release that lacks something. `problem` continues "kopf 2.0 …"."""
        install = f'For a tested release, run: pip install "{self.name}>={self.oldest},<={self.newest}.999"'
        return UsageError(f'{self.name} {_version(self.name)} {problem}.\n{install}\n{other_remedy}'.rstrip())


@cache
def _version(name: str) -> str:
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        return ''


def _digits(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r'\d+', version)[:3]))
