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
    """Whether it ends with the tests on the other supported Pythons."""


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

    def owner(self, test: str) -> str | None:
        """The name of the job that runs a test. Of the entries that contain the test, the most specific decides."""
        entry = _most_specific(self._owners, test)
        return self._owners[entry] if entry else None

    def concerned_by(self, path: str) -> list[str]:
        """The area jobs that a change of a file concerns. A file that the table does not know concerns all."""
        source = _most_specific(self.sources, path)
        if source is not None:
            return self.sources[source]
        # A file beside tests, such as a conftest.py, can serve every test of its folder.
        is_test_file = Path(path).match('test_*.py')
        tests = path if is_test_file else Path(path).parent.as_posix()
        if not tests.startswith(('tests/processes', 'tests/servers')):
            return self.areas
        owners = {self.owner(tests), *(name for entry, name in self._owners.items() if contains(tests, entry))}
        return [name for name in self.areas if name in owners]
