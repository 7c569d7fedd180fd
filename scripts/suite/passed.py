"""The record of the steps of a release that have passed, so that a later run on the same tree can skip them."""

import contextlib
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

FOLDER = 'build/passed'


class TreeChanged(Exception):
    """The checkout is no longer the tree with which the run began."""


class PassedSteps:
    """The steps that have passed on the committed tree of a checkout, with this version of Python."""

    def __init__(self, checkout: Path) -> None:
        self._checkout = checkout
        self._tree = self._git('rev-parse', 'HEAD^{tree}')
        self._file = checkout / FOLDER / f'{self._tree}-{sys.implementation.cache_tag}'

    def _git(self, *words: str) -> str:
        return subprocess.check_output(['git', *words], cwd=self._checkout, text=True).strip()

    def run(self, name: str, step: Callable[[], object]) -> None:
        """Call a step unless it has passed before. It passes if it raises nothing. Raises TreeChanged."""
        with contextlib.suppress(FileNotFoundError):
            if name in self._file.read_text().splitlines():
                print(f'✓ {name}: has passed on this tree before', flush=True)
                return
        self._check_tree()
        print(f'· {name}', flush=True)
        step()
        self._check_tree()
        self._file.parent.mkdir(parents=True, exist_ok=True)
        with self._file.open('a') as record:
            record.write(f'{name}\n')

    def _check_tree(self) -> None:
        if self._git('status', '--porcelain') or self._git('rev-parse', 'HEAD^{tree}') != self._tree:
            raise TreeChanged('the checkout has changed during the release')
