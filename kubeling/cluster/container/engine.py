"""The command line of Docker or Podman. Both take the same arguments for all that is used here."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from kcore.env import Env
from kubeling.cluster.errors import ClusterError
from kubeling.files import is_launcher

ANSWER_S = 20.0
"""How long an engine may take to describe itself."""
ERROR_LINES = 12
"""How many of its last lines a failed command shows."""


@dataclass(frozen=True, slots=True)
class Engine:
    """A container engine. Methods raise ClusterError."""

    program: str

    @property
    def is_installed(self) -> bool:
        return shutil.which(self.program) is not None and not self.is_stand_in

    @property
    def is_stand_in(self) -> bool:
        """Whether the program is that of `kctl kind env`."""
        path = shutil.which(self.program)
        return path is not None and is_launcher(Path(path), Env.real())

    def run(self, *arguments: str, timeout_s: float | None = None) -> str:
        """Run a command of the engine, and return its output."""
        if self.is_stand_in:
            raise ClusterError(f'the {self.program} of `kctl kind env` runs no containers; use a shell without it.')
        if not self.is_installed:
            raise ClusterError(f'{self.program} is not on the PATH.')
        command = f'`{self.program} {arguments[0]}`'
        try:
            done = subprocess.run(  # noqa: S603
                [self.program, *arguments],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                errors='replace',
                timeout=timeout_s,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise ClusterError(f'{command} does not answer.') from None
        if done.returncode != 0:
            lines = (done.stdout + done.stderr).strip().splitlines()[-ERROR_LINES:]
            raise ClusterError(f'{command} failed: ' + '\n'.join(lines))
        return done.stdout.strip()

    def require_running(self) -> None:
        self.run('ps', '--quiet', timeout_s=ANSWER_S)

    def own_user(self) -> str:
        """The `UID:GID` in a container whose files belong to this user. In a rootless engine that is root."""
        match json.loads(self.run('info', '--format', '{{json .}}', timeout_s=ANSWER_S)):
            case {'host': {'security': {'rootless': True}}}:
                return '0:0'
            case {'SecurityOptions': list(options)} if 'name=rootless' in options:
                return '0:0'
        return f'{os.getuid()}:{os.getgid()}'
