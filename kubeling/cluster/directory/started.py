"""Which data directories this user has started on this machine. A command uses no other one unasked.

A directory's kubeconfig, settings and static pods can run programs, and its owner is no proof: a clone is the user's.
Each has a record in ~/.local/share/kubeling/started. That names the time of its lock file, which tells it from a later
directory at the same path.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
from pathlib import Path

from kcore.env import Env
from kcore.folders import user_folder

LOCK_FILE = '.lock'


def _record(data: Path) -> Path:
    name = hashlib.sha256(os.fsencode(data.resolve())).hexdigest()
    return user_folder('XDG_DATA_HOME', '.local/share') / 'started' / name


def _content(data: Path) -> bytes:
    return b'%d %s' % ((data / LOCK_FILE).stat().st_mtime_ns, os.fsencode(data.resolve()))


def _is_recorded(data: Path, env: Env) -> bool:
    try:
        return env.disk.read(_record(data)) == _content(data)
    except (OSError, RuntimeError):
        return False


def add(data: Path, env: Env) -> None:
    """Record a directory that has its lock file, and forget those that no longer exist."""
    if _is_recorded(data, env):
        return
    with contextlib.suppress(OSError, RuntimeError):  # without a writable home, it counts only while it runs
        folder = _record(data).parent
        env.disk.mkdir(folder)
        env.disk.replace(_record(data), _content(data))
        for record in folder.glob('?' * len(_record(data).name)):
            if not os.path.exists(env.disk.read(record).partition(b' ')[2]):
                env.disk.remove(record)


def is_foreign(data: Path, env: Env) -> bool:
    """Whether a directory has files, and this user has neither started it nor runs it now."""
    has_files = data.is_dir() and (not os.access(data, os.R_OK) or {*env.disk.listdir(data)} - {LOCK_FILE})
    if not has_files or _is_recorded(data, env):
        return False
    from kubeling.cluster.directory.supervisors import users_of  # noqa: PLC0415 — loads psutil

    users = users_of(data.resolve(), env)
    if os.geteuid() in users:
        add(data, env)
        return False
    return not (os.geteuid() == 0 and os.environ.get('SUDO_UID') in {str(user) for user in users})
