"""The record of the steps of a release that have passed, so that a later run can skip them.

Invariant: a step is skipped only if it has passed with this version of Python, on a commit whose tree differs from
today's only in files that the step does not depend on.
"""

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from scripts.suite.changes import files_between

FOLDER = 'build/passed'


class TreeChanged(Exception):
    """The checkout is no longer the tree with which the run began."""


class PassedSteps:
    """For each step, the Git tree on which it has last passed."""

    def __init__(self, checkout: Path) -> None:
        self._checkout = checkout
        self._tree = self._git('rev-parse', 'HEAD^{tree}')
        self._file = checkout / FOLDER / f'{sys.implementation.cache_tag}.json'
        self._trees: dict[str, str] = json.loads(self._file.read_bytes()) if self._file.exists() else {}
        self.ignored: set[str] = set()
        """The files that have changed since one of the skipped steps passed."""

    def _git(self, *words: str) -> str:
        return subprocess.check_output(['git', *words], cwd=self._checkout, text=True).strip()

    def run(self, name: str, step: Callable[[], object], depends_on: Callable[[str], bool] = lambda _: True) -> None:
        """Call a step unless its last pass still holds. It passes if it raises nothing. Raises TreeChanged."""
        changed = self._changed_since(name)
        if changed is not None and not any(map(depends_on, changed)):
            print(f'✓ {name}: has passed, and nothing that it depends on has changed', flush=True)
            self.ignored.update(changed)
            return
        self._check_tree()
        print(f'· {name}', flush=True)
        step()
        self._check_tree()
        self._trees[name] = self._tree
        self._file.parent.mkdir(parents=True, exist_ok=True)
        written = self._file.with_suffix('.new')
        written.write_text(json.dumps(self._trees, indent=0))
        written.replace(self._file)

    def _changed_since(self, name: str) -> list[str] | None:
        """The files that have changed since a step passed. None if it has not, or if Git has dropped that tree."""
        if name not in self._trees:
            return None
        try:
            return files_between(self._checkout, self._trees[name], self._tree)
        except subprocess.CalledProcessError:
            return None

    def _check_tree(self) -> None:
        if self._git('status', '--porcelain') or self._git('rev-parse', 'HEAD^{tree}') != self._tree:
            raise TreeChanged('the checkout has changed during the release')
