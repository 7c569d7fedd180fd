"""A user at an imitated Mac: every Python process lacks what macOS lacks, and the PATH has no program."""

import subprocess
import sys
from pathlib import Path

from tests.lab.localcluster import OFFLINE

COMMAND_TIMEOUT_S = 200
PYTHON_ERRORS = ('Traceback', 'error: unexpected', 'not on macOS')


class Mac:
    def __init__(self, home: Path) -> None:
        self.home = home
        self.project = home / 'my, project'
        self.programs = home / 'bin'
        site = home / 'site'
        for folder in (self.project, self.programs, site):
            folder.mkdir(parents=True)
        (site / 'sitecustomize.py').write_text('import tests.support.testing.like_macos')
        self.environment = {
            'HOME': str(home),
            'PATH': str(self.programs),
            'PYTHONPATH': str(site),
            'KCTL_TRACEBACK': '1',
            'KUBELING_BACKUP_PASSPHRASE': 'a passphrase for the test',
            **OFFLINE,
        }
        self.prefix: tuple[str, ...] = ()
        """The command that starts each program."""

    def python(self, *argv: str, code: int | None = 0) -> str:
        """Run Python in the project, and return all that it prints. code: the expected exit code, or None for any."""
        done = subprocess.run(
            [*self.prefix, sys.executable, *argv],
            cwd=self.project,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        assert code in (None, done.returncode), f'{argv}: exit code {done.returncode}\n{done.stdout}'
        assert not any(sign in done.stdout for sign in PYTHON_ERRORS), f'{argv}\n{done.stdout}'
        return done.stdout

    def kctl(self, words: str, *more: str, code: int | None = 0) -> str:
        return self.python('-m', 'kctl', *words.split(), *more, code=code)
