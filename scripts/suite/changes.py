"""The files and lines of a checkout that have changed."""

import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

_PLAIN_DIFF = ('--unified=0', '--inter-hunk-context=0', '--no-ext-diff', '--no-color', '--merge-base')


def _listed(checkout: Path, *words: str) -> list[str]:
    output = subprocess.check_output(['git', *words], cwd=checkout)
    return [os.fsdecode(name) for name in output.split(b'\0') if name]


def _untracked(checkout: Path, *folders: str) -> list[str]:
    return _listed(checkout, 'ls-files', '-z', '--others', '--exclude-standard', '--', *folders)


def changed_files(checkout: Path, since: str) -> list[str]:
    """The files that are new, edited or deleted since the merge base with a commit, whether committed or not.

    A renamed file counts with both its paths. Raises CalledProcessError, or OSError without Git.
    """
    words = ('diff', '-z', '--name-only', '--no-renames', '--merge-base', '--end-of-options', since, '--')
    return sorted(_listed(checkout, *words) + _untracked(checkout))


def files_between(checkout: Path, one: str, other: str) -> list[str]:
    """The files in which two commits or trees differ. Raises CalledProcessError."""
    return _listed(checkout, 'diff', '-z', '--name-only', '--no-renames', '--end-of-options', one, other, '--')


def changed_tests(checkout: Path, since: str) -> list[str]:
    """The test files that are new or differ from a commit. Raises CalledProcessError, or OSError without Git."""
    files = [file for file in changed_files(checkout, since) if file.startswith('tests/')]
    return [file for file in files if Path(file).match('test_*.py') and (checkout / file).exists()]


def changed_lines(checkout: Path, since: str, path: str) -> set[int]:
    """The numbers of the new or edited lines of one of the `changed_files`. A deletion counts as the line before it."""
    words = ['diff', *_PLAIN_DIFF, '--end-of-options', since]
    diff = subprocess.check_output(['git', '--literal-pathspecs', *words, '--', path], cwd=checkout)
    if not diff:  # Git does not track the file yet
        return _all_lines(checkout / path)
    return {first + offset for first, count in _hunks(diff) for offset in range(max(count, 1))}


def written_lines(checkout: Path, since: str, folders: Sequence[str]) -> dict[str, set[int]]:
    """The new or edited lines of each file in some folders. A file that has only moved has none.

    Raises CalledProcessError, or OSError without Git.
    """
    words = ['diff', *_PLAIN_DIFF, '--find-renames', '-l0', '--no-prefix', '--end-of-options', since, '--', *folders]
    diff = subprocess.check_output(['git', '-c', 'core.quotePath=false', *words], cwd=checkout)
    written = {}
    for part in re.split(rb'^diff --git ', diff, flags=re.MULTILINE):
        if name := re.search(rb'^\+\+\+ ([^\t\n]+)', part, re.MULTILINE):
            lines = {first + offset for first, count in _hunks(part) for offset in range(count)}
            written[os.fsdecode(name[1])] = lines
    written |= {path: _all_lines(checkout / path) for path in _untracked(checkout, *folders)}
    return {path: lines for path, lines in written.items() if lines}


def _hunks(diff: bytes) -> list[tuple[int, int]]:
    """The first line and the number of lines of each hunk, in the new file."""
    hunks = re.findall(rb'^@@ -\S+ \+(\d+)(?:,(\d+))? @@', diff, re.MULTILINE)
    return [(int(first), int(count or 1)) for first, count in hunks]


def _all_lines(file: Path) -> set[int]:
    return set(range(1, len(file.read_bytes().splitlines()) + 1))
