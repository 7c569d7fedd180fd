"""`kctl kind env`: puts `kind` and `docker` on the PATH of one shell."""

import hashlib
import os
import shlex
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from kcore.contracts.gaps import GAP_DIRECTORY_VARIABLE, REFUSED_VARIABLE, Gap
from kcore.env import Env
from kcore.folders import user_folder
from kubeling import gaps
from kubeling.cluster.compat import launchers
from kubeling.cluster.container.engine import Engine
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.systems import IS_LINUX


def setup(env: Env, remark: Callable[[str], None], *, shadow_docker: bool) -> str:
    """Write the programs, and return the shell's command. Raises ClusterError, CommandError, OSError.

    Each program of each installation has its own folder, so that a call changes nothing for another shell.
    """
    home = user_folder('XDG_DATA_HOME', '.local/share') / 'programs'
    if os.pathsep in str(home):
        raise ClusterError(f'{home} cannot be on the PATH; set XDG_DATA_HOME to a directory without a colon.')
    others = os.pathsep.join(folder for folder in os.get_exec_path() if not Path(folder).is_relative_to(home))
    names = ['kind']
    real = shutil.which('docker', path=others)
    if real and not shadow_docker and _works(real):
        shadow = ' For a script that reaches nodes through it, add --shadow-docker.' if IS_LINUX else ''
        remark(f'{real} works and stays in use.{shadow}')
    else:
        if shadow_docker and not IS_LINUX:
            remark("Without Linux, Kubeling's docker reaches no node, and `kind load` does not find what it builds.")
        names.append('docker')
    installation = home / hashlib.sha256(os.fsencode(sys.executable)).hexdigest()[:12]
    for name in names:
        launchers.write(installation / name, {name: launchers.module('kctl', name)}, env)
    path = os.pathsep.join((*(str(installation / name) for name in names), others))
    return f'export PATH={shlex.quote(path)}'


def strictness(accepted: frozenset[Gap]) -> str:
    """Create a collection of gaps, and return the command that makes the shell's new clusters strict."""
    os.environ.pop(REFUSED_VARIABLE, None)  # this call replaces an earlier one, and may accept more
    variables = gaps.GapPolicy(is_strict=True, accepted=accepted).variables()
    variables[GAP_DIRECTORY_VARIABLE] = str(gaps.new_collection())
    return shlex.join(['export', *(f'{name}={value}' for name, value in variables.items())])


def _works(program: str) -> bool:
    try:
        Engine(program).require_running()
    except ClusterError, OSError:
        return False
    return True
