"""Which data directories this user has started on this machine. A command uses no other one unasked.

A directory's kubeconfig, settings and static pods can run programs, and its owner is no proof: a clone is the user's.
Each has a record in ~/.local/share/kubeling/started. That names the time of its lock file, which tells it from a later
directory at the same path.
"""

import contextlib
import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

from kcore import presence
from kcore.env import Env
from kcore.folders import user_folder
from kubeling.cluster.errors import ClusterError

LOCK_FILE = '.lock'


def _folder() -> Path:
    return user_folder('XDG_DATA_HOME', '.local/share') / 'started'


def _record(data: Path) -> Path:
    return _folder() / hashlib.sha256(os.fsencode(data.resolve())).hexdigest()


def _records(env: Env) -> Iterator[tuple[Path, Path]]:
    """Yield each record with the directory that it names. Raises OSError, RuntimeError."""
    for record in _folder().glob('?' * 2 * hashlib.sha256().digest_size):
        with contextlib.suppress(FileNotFoundError):  # another command has just removed it
            yield record, Path(os.fsdecode(env.disk.read(record).partition(b' ')[2]))


def _content(data: Path) -> bytes:
    return b'%d %s' % ((data / LOCK_FILE).stat().st_mtime_ns, os.fsencode(data.resolve()))


def _is_recorded(data: Path, env: Env) -> bool:
    try:
        return env.disk.read(_record(data)) == _content(data)
    except OSError, RuntimeError:
        return False


def add(data: Path, env: Env) -> None:
    """Record a directory that has its lock file, and forget those that no longer exist."""
    if _is_recorded(data, env):
        return
    with contextlib.suppress(OSError, RuntimeError):  # without a writable home, it counts only while it runs
        env.disk.mkdir(_folder())
        env.disk.replace(_record(data), _content(data))
        for record, named in _records(env):
            if not os.path.exists(named):
                env.disk.remove(record)


def directories(env: Env) -> list[Path]:
    """The directories that this user has started, and that are still the same. Without a readable home, none."""
    try:
        return [data for _, data in _records(env) if _is_recorded(data, env)]
    except OSError, RuntimeError:
        return []


def is_foreign(data: Path, env: Env) -> bool:
    """Whether a directory has files, and this user has neither started it nor runs it now."""
    has_files = presence.is_dir(data) and (not os.access(data, os.R_OK) or {*env.disk.listdir(data)} - {LOCK_FILE})
    if not has_files or _is_recorded(data, env):
        return False
    from kubeling.cluster.directory.supervisors import users_of  # noqa: PLC0415 — loads psutil

    users = users_of(data.resolve(), env)
    if os.geteuid() in users:
        add(data, env)
        return False
    return not (os.geteuid() == 0 and os.environ.get('SUDO_UID') in {str(user) for user in users})


def require(data: Path, env: Env) -> None:
    """Raise ClusterError if a directory that the user has not named is foreign."""
    if is_foreign(data, env):
        raise ClusterError(
            f'you have not started {data} on this machine, and its files could run programs as you. '
            f'If you trust it, add --data-dir {data}; after one start, that is no longer needed.'
        )
