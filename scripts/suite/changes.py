"""The files and lines of a checkout that have changed."""

import os
import re
import subprocess
from pathlib import Path


def changed_files(checkout: Path, since: str) -> list[str]:
    """The files that are new, edited or deleted since the merge base with a commit, whether committed or not.

    A renamed file counts with both its paths. Raises CalledProcessError, or OSError without Git.
    """

    def listed(*words: str) -> list[str]:
        output = subprocess.check_output(['git', *words], cwd=checkout)
        return [os.fsdecode(name) for name in output.split(b'\0') if name]

    changed = listed('diff', '-z', '--name-only', '--no-renames', '--merge-base', '--end-of-options', since, '--')
    untracked = listed('ls-files', '-z', '--others', '--exclude-standard')
    return sorted(changed + untracked)


def changed_tests(checkout: Path, since: str) -> list[str]:
    """The test files that are new or differ from a commit. Raises CalledProcessError, or OSError without Git."""
    files = [file for file in changed_files(checkout, since) if file.startswith('tests/')]
    return [file for file in files if Path(file).match('test_*.py') and (checkout / file).exists()]


def changed_lines(checkout: Path, since: str, path: str) -> set[int]:
    """The numbers of the new or edited lines of one of the `changed_files`. A deletion counts as the line before it."""
    words = ['diff', '--unified=0', '--no-ext-diff', '--no-color', '--merge-base', '--end-of-options', since]
    diff = subprocess.check_output(['git', '--literal-pathspecs', *words, '--', path], cwd=checkout)
    if not diff:  # Git does not track the file yet
        return set(range(1, len((checkout / path).read_bytes().splitlines()) + 1))
    hunks = re.findall(rb'^@@ -\S+ \+(\d+)(?:,(\d+))? @@', diff, re.MULTILINE)
    return {int(first) + offset for first, count in hunks for offset in range(max(int(count or 1), 1))}
