"""Finds the data directory for which a project's `.kubeling` stands, and gives a new cluster one outside the project.

That is ~/.local/share/kubeling/projects/ID/NAME. A record beside it has the path of the project's folder.
Invariant: while a folder has such a directory, nothing in the project is read to find it. So Git cannot replace it.
The folder is then only a signpost, which has no key and no link; see `kubeling.cluster.signposts`.

A folder without such a directory may be a data directory itself: one that `--data-dir` has named, or one of an earlier
release. `started` tells that from one that a checkout has brought.
"""

import contextlib
import hashlib
import itertools
import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path

from kcore.env import Env
from kcore.folders import user_folder
from kubeling.cluster.directory import started
from kubeling.cluster.errors import ClusterError

FOLDER = Path('.kubeling')
AGENT_FOLDER = Path('.kubeling-agent')
POINTER_FILE = 'data-dir'
"""The file of a signpost that has the path of the data directory. It counts only if the user names the folder."""
SIGNPOST_FILES = frozenset({POINTER_FILE, 'kubeconfig'})
_RECORD_FILE = '.folder'


def _store() -> Path:
    """Raises RuntimeError for a user without a home directory."""
    return (user_folder('XDG_DATA_HOME', '.local/share') / 'projects').resolve()


def absolute(folder: Path) -> Path:
    """The one path of a folder. If the folder itself is a link, that may be a checkout's, and is not followed."""
    try:
        return Path(os.path.realpath(folder.parent), folder.name)
    except FileNotFoundError:  # the working directory has been deleted
        return folder


def _path_in(file: Path, env: Env) -> Path | None:
    if not (os.path.isfile(file) and os.access(file, os.R_OK)):
        return None
    return Path(os.fsdecode(env.disk.read(file).removesuffix(b'\n')))


def recorded(env: Env) -> dict[Path, Path]:
    """This user's data directories, by the folder that stands for each. A user without a home directory has none."""
    try:
        found = sorted(_store().glob('*/[!.]*/'))
    except RuntimeError:
        return {}
    return {folder: data for data in found if (folder := _path_in(data.with_name(_RECORD_FILE), env))}


def folder_of(data: Path, env: Env) -> Path | None:
    """The folder that stands for a data directory of this user, whether it still exists or not."""
    return next((folder for folder, own in recorded(env).items() if own == data), None)


def own_data(folder: Path, env: Env) -> Path | None:
    """The data directory that this user has for a folder, outside of it."""
    return recorded(env).get(absolute(folder))


def _names(folder: Path, env: Env) -> set[str]:
    return set(env.disk.listdir(folder)) if os.path.isdir(folder) and os.access(folder, os.R_OK) else set()


def is_signpost(folder: Path, env: Env) -> bool:
    names = {name for name in _names(folder, env) if not name.startswith('.')}
    return POINTER_FILE in names and names <= SIGNPOST_FILES


def _pointed_at(folder: Path, env: Env) -> tuple[Path, Path] | None:
    """The data directory to which a signpost leads, and the folder in its record; None if it is a copy's signpost."""
    data = _path_in(folder / POINTER_FILE, env) if is_signpost(folder, env) else None
    original = _path_in(data.parent / _RECORD_FILE, env) if data and os.path.isdir(data) else None
    if data and original and (original == absolute(folder) or not os.path.exists(original.parent)):
        return data, original
    return None


def data_of(named: Path, env: Env) -> Path:
    """The data directory that a user means by a path. That is the path itself, unless it stands for another.

    Its signpost leads there after the project has moved, and for `sudo`.
    """
    if own := own_data(named, env):
        return own
    pointed = _pointed_at(named, env)
    return pointed[0] if pointed else named


def unnamed_data_of(folder: Path, env: Env) -> Path:
    """Like `data_of`, for a folder that the user has not named. Raises ClusterError if that would take trust."""
    if own := own_data(folder, env):
        return own
    refuse_moved(folder, env)
    if not is_signpost(folder, env):
        started.require(folder, env)
    return folder


def refuse_moved(folder: Path, env: Env) -> None:
    """Raise ClusterError for the signpost of a project that is gone from its place. A checkout may have forged it."""
    pointed = _pointed_at(folder, env)
    if pointed and pointed[1] != absolute(folder):
        raise ClusterError(
            f'{folder} is of the cluster of {pointed[1].parent}, which is gone. If the project has moved here, run '
            f'`kctl cluster up --data-dir {folder}` once. For a new cluster, remove {folder}.'
        )


def data_to_start(folder: Path, env: Env, *, is_named: bool) -> Path:
    """The data directory in which a command starts or makes the cluster of a folder. Raises ClusterError."""
    data = data_of(folder, env) if is_named else unnamed_data_of(folder, env)
    try:
        if data != folder:
            if folder_of(data, env) not in {None, absolute(folder)}:  # the project has moved
                _record(data.parent, folder, env)
            return data
        if is_signpost(folder, env) or not (is_named or _names(folder, env) - {started.LOCK_FILE}):
            return _new_data(absolute(folder), env)
    except (OSError, RuntimeError) as e:
        raise ClusterError(
            f"there is no place for the cluster's data: {e}. Set XDG_DATA_HOME, or name a --data-dir."
        ) from e
    return folder


def _record(place: Path, folder: Path, env: Env) -> None:
    env.disk.mkdir(place)
    env.disk.replace(place / _RECORD_FILE, os.fsencode(absolute(folder)) + b'\n')


def _new_data(folder: Path, env: Env) -> Path:
    """Record a data directory for a folder. Commands that do so at the same time get the same one."""
    digests = (hashlib.sha256(b'%d %s' % (n, os.fsencode(folder))).hexdigest() for n in itertools.count())
    places = (_store() / digest[:8] for digest in digests)
    # A project that has moved away from this path has kept its place.
    place = next(one for one in places if _path_in(one / _RECORD_FILE, env) in {None, folder})
    _record(place, folder, env)
    name = folder.parent.name if folder.name == FOLDER.name else folder.name
    return place / (re.sub(r'[^a-z0-9]+', '-', name.lower()).strip('-') or '_')  # the cluster is called after it


def forget(data: Path, env: Env) -> None:
    """Remove the record of one of `recorded`, after the directory itself. Raises OSError."""
    env.disk.remove(data.with_name(_RECORD_FILE))
    with contextlib.suppress(OSError):  # the user keeps other files there
        data.parent.rmdir()


def _is_shared(directory: Path) -> bool:
    """Whether a directory holds unrelated projects, as the home directory and /tmp do."""
    is_top = directory in {directory.parent, Path(os.path.realpath(os.path.expanduser('~')))}
    return is_top or not os.path.isdir(directory) or bool(directory.stat().st_mode & stat.S_ISVTX)


def _project_parents() -> Iterator[Path]:
    """Yield the parents of the working directory, up to the top of its Git repository, or to a shared directory."""
    here = absolute(FOLDER).parent
    for below, parent in itertools.pairwise((here, *here.parents)):
        if os.path.lexists(below / '.git') or _is_shared(parent):
            return
        yield parent


def nearest(env: Env) -> Path:
    """The `.kubeling` of the working directory's project, which need not exist. Its path is absolute only in a parent.

    The project is the nearest directory with a cluster or an agent of this user, or with such a folder of theirs.
    Without any, it is the working directory.
    """
    known = recorded(env)
    names = (FOLDER, AGENT_FOLDER)
    if any(os.path.lexists(name) or absolute(name) in known for name in names):
        return FOLDER
    for parent in _project_parents():
        if any(parent / name in known or _is_mine(parent / name) for name in names):
            return parent / FOLDER
    return FOLDER


def _is_mine(path: Path) -> bool:
    return os.path.lexists(path) and path.lstat().st_uid == os.geteuid()
