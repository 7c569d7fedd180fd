"""Finds upstream's programs on this machine, and tells their version."""

import functools
import os
import re
import shutil
import subprocess
from pathlib import Path

from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import API_SERVER, PROGRAMS

VERSION_TIMEOUT_S = 30.0


def is_complete(folder: Path) -> bool:
    """Whether a directory has all three programs. That of envtest has only the API server."""
    return all(shutil.which(folder / name) for name in PROGRAMS)


def on_path() -> list[Path]:
    """The directories of the PATH that have an API server. If that is a link, the directory of its target follows."""
    servers = [Path(folder, API_SERVER).absolute() for folder in os.get_exec_path()]
    return [path.parent for server in servers if shutil.which(server) for path in (server, server.resolve())]


def version_in(folder: Path) -> str:
    """The version of the programs in a directory. Raises ClusterError if one is missing, or of another version."""
    versions = {name: version_of(folder / name) for name in PROGRAMS}
    if len(set(versions.values())) > 1:
        listed = ', '.join(f'{name} {version}' for name, version in versions.items())
        raise ClusterError(f'the programs in {folder} have different versions: {listed}.')
    return versions[API_SERVER]


@functools.cache  # a start checks its settings twice
def version_of(program: Path | str) -> str:
    """The version that a program of Kubernetes or etcd prints, such as `1.34.3`. Raises ClusterError."""
    try:
        done = subprocess.run(  # noqa: S603 — the user has chosen the program
            [program, '--version'], input=b'', capture_output=True, check=False, timeout=VERSION_TIMEOUT_S
        )
    except OSError as e:
        raise ClusterError(f'cannot run {program}: {e.strerror}.') from e
    except subprocess.TimeoutExpired:
        raise ClusterError(f'`{program} --version` did not end within {VERSION_TIMEOUT_S:g} s.') from None
    found = re.search(rb'\d+\.\d+\.\d+', done.stdout)
    if not found:
        raise ClusterError(f'`{program} --version` names no version, and ends with {done.returncode}.')
    return found[0].decode()
