"""The releases of a client library that its adaptation was tested with."""

from __future__ import annotations

import os
import pkgutil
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
"""The variable that lists the libraries whose version is not checked."""


@dataclass(frozen=True, slots=True)
class Library:
    name: str
    oldest: str
    newest: str
    """The newest tested release, including those that only add further digits: `1.45` includes 1.45.2."""
    uses: tuple[str, ...]
    """What the adaptation uses beyond the library's public API, as `module:attribute`."""

    def check(self) -> None:
        """Raise UsageError if the process has imported a release that the adaptation does not fit."""
        if self._is_imported and (problem := self._problem()):
            raise UsageError(problem)

    @property
    def is_adapted(self) -> bool:
        return self._is_imported and not self._problem()

    @property
    def _is_imported(self) -> bool:
        """Whether the library is imported and installed. A user's module of the same name has no distribution."""
        return self.name in sys.modules and bool(_version(self.name))

    def _problem(self) -> str:
        version = _version(self.name)
        oldest = _digits(self.oldest)
        newest = _digits(self.newest)
        tested = f"Kubeling's test cluster is tested with {self.name} {self.oldest} to {self.newest}"
        install = f'Run: pip install "{self.name}>={self.oldest},<={self.newest}.999"'
        is_tested = oldest <= _digits(version) and _digits(version)[: len(newest)] <= newest
        if not is_tested and self.name not in os.environ.get(UNTESTED, '').split(','):
            return f'{tested}, but {version} is installed. {install}\nTo try it anyway, set {UNTESTED}={self.name}'
        for name in self.uses:
            try:
                pkgutil.resolve_name(name)
            except (AttributeError, ImportError):
                return f'{tested}. It needs {name}, which {version} does not have. {install}'
        return ''


@cache
def _version(name: str) -> str:
    try:
        return metadata.version(name)
    except metadata.PackageNotFoundError:
        return ''


def _digits(version: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r'\d+', version)[:3]))
