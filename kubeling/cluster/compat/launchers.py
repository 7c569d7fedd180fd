"""Shell scripts that run Kubeling under the name of another program, such as `kind` or `etcd`."""

import os
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kubeling.files import LAUNCHER_HEAD, is_launcher


def module(name: str, *args: str) -> list[str]:
    """The command that runs a module with this Python, whatever the working directory holds."""
    return [sys.executable, '-P', '-m', name, *args]


def write(folder: Path, commands: Mapping[str, Sequence[str]], env: Env) -> None:
    """Write a script for each name. It appends its arguments to the command.

    Raises CommandError, and writes nothing, if another program has one of the names. Raises OSError.
    """
    for path in (folder / name for name in commands):
        if os.path.lexists(path) and not is_launcher(path, env):
            raise CommandError(f'{path} exists, and Kubeling did not write it; delete it, or name another directory')
    env.disk.mkdir(folder, 0o755)
    for name, command in commands.items():
        env.disk.replace(
            folder / name, LAUNCHER_HEAD + os.fsencode(f'exec {shlex.join(command)} "$@"\n'), 0o755, sync=False
        )
