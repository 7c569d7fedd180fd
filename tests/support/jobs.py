"""The jobs of `tests/jobs.toml`: which job runs a test, and which jobs a changed file concerns."""

import tomllib
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

FILE = 'tests/jobs.toml'


def contains(outer: str, inner: str) -> bool:
    """Whether a folder, a file or a test function contains the path or the test id `inner`, or equals it."""
    return inner == outer or inner.startswith((f'{outer}/', f'{outer}::', f'{outer}['))


def overlap(one: str, other: str) -> bool:
    return contains(one, other) or contains(other, one)


def _most_specific(entries: Iterable[str], inner: str) -> str | None:
    return max((entry for entry in entries if contains(entry, inner)), key=len, default=None)


@dataclass(frozen=True)
class Job:
    """A part of the slow tests, which `./scripts/test --job NAME` runs."""

    name: str
    about: str
    tests: list[str]
    """Its folders, files and test ids."""
    presubmit: bool = False
    commands: tuple[str, ...] = ()
    """The command lines that run before its tests."""
    folders: tuple[str, ...] = ()
    """The folders of the product whose changed lines this job must run, in place of the presubmit."""


class Jobs:
    """All jobs of a checkout."""

    def __init__(self, checkout: Path) -> None:
        table = tomllib.loads((checkout / FILE).read_text())
        self.by_name = {name: Job(name, **fields) for name, fields in table['jobs'].items()}
        self.areas = [name for name, job in self.by_name.items() if not job.presubmit]
        """The names of the jobs that the presubmit leaves out."""
        self.sources: dict[str, list[str]] = table['sources']
        """The area jobs that a change of a folder or a file concerns."""
        self._owners = {entry: name for name, job in self.by_name.items() for entry in job.tests}
        self._answering = {folder: name for name, job in self.by_name.items() for folder in job.folders}

    def answering_for(self, path: str) -> str | None:
        """The area job that must run the changed lines of a file of the product, or None if the presubmit must."""
        folder = _most_specific(self._answering, path)
        return self._answering[folder] if folder else None

    def owner(self, test: str) -> str | None:
        """The name of the job that runs a test. Of the entries that contain the test, the most specific decides."""
        entry = _most_specific(self._owners, test)
        return self._owners[entry] if entry else None

    def concerned_by(self, path: str) -> list[str]:
        """The area jobs that a change of a file concerns. A file that the table does not know concerns all."""
        source = _most_specific(self.sources, path)
        if source is not None:
            return self.sources[source]
        if not path.startswith(('tests/processes/', 'tests/servers/')):
            return self.areas
        return [name for name in self.running(path) if name in self.areas]

    def running(self, path: str) -> list[str]:
        """The jobs that run a test file, or the tests that another file in a tier can serve, such as a conftest.py."""
        tests = path if Path(path).match('test_*.py') else Path(path).parent.as_posix()
        owners = {self.owner(tests), *(name for entry, name in self._owners.items() if contains(tests, entry))}
        return [name for name in self.by_name if name in owners]
