"""Delete the data of a stopped cluster, and nothing else: `--data-dir` may name a directory with other files.

Irreversible: only known names are deleted. With an unreadable `cluster.json`, or by `kind delete`, a backup directory
inside one of those folders goes too.
"""

import re
from pathlib import Path

from kcore import gitignore, presence
from kcore.contracts import gaps
from kcore.env import Env, is_full
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import CONFIG_FILE

LAYOUT_FILE = 'cluster.json'
EARLIER_FILE = '.not-kubeling'
"""The file that lists the user's own entries which had the names of a cluster's files before it was created."""
OWN = re.compile(
    r'\.lock|\.?((cluster|container|roster|machine|backups|urls)\.json|kubeconfig|retired|split|mover-id)(\.[\w.]*tmp)?'
    r'|pki(\.\d+)?|persistent-volumes|(?P<role>api|manager|node|simulator)-\d+|(?P<store>store)-\d+(\.\d+)?'
)
COMMON = frozenset({'images', 'logs', 'run'})
"""Folders of a cluster whose names other programs use, too. They stay in a directory that has other files."""
CONTENTS = {
    'api': {'history', gaps.FILE},
    'manager': {gaps.FILE, 'ingress-1'},
    'node': {'manifests', 'pods'},
    'simulator': {gaps.FILE},
    'store': {'lock', 'wal', 'state'},
}
"""By role, the entries that identify a component's folder unless it is empty.

`node-18` may as well be a release of Node.js.
"""
LEFTOVERS = ('store-[0-9]*/lock', 'api-[0-9]*/history', 'node-[0-9]*/pods', 'logs/store-[0-9].log')
"""The files that components write again if their directory is deleted while they run."""


REMAINS = ('persistent-volumes/pvc-*/data', 'persistent-volumes/snap*/data', 'node-[0-9]*/pods', 'images/layers-*/*/fs')
"""Patterns of the folders that `rm -r` and `git clean` may leave, because the users of containers own their files."""
SECRET_PATTERNS = (
    *('/.gitignore', '/.lock', '/.not-kubeling', '/cluster.json', '/roster.json', '/backups.json', '/kubeconfig'),
    *('/container.json', '/machine.json', '/urls.json'),
    *('/pki/', '/pki.[0-9]*/', '/persistent-volumes/', '/api-[0-9]*/', '/node-[0-9]*/', '/store-[0-9]*/'),
    *('/run/', '/logs/', '/images/registry/', '/images/layers-*/', '/images/blobs/', '/images/drafts/'),
)
"""The `.gitignore` patterns for a cluster's files, in a directory that has other files too."""


def has_remains(data: Path) -> bool:
    """Whether a directory has what is left of a cluster that the user has tried to remove by hand."""
    return any(any(data.glob(sign)) for sign in REMAINS)


def keep_out_of_git(data: Path, env: Env) -> None:
    """Give a data directory a `.gitignore`, unless it has one. Files that are not the cluster's stay visible."""
    names = env.disk.listdir(data)
    if gitignore.FILE in names:
        return
    is_shared = EARLIER_FILE in names or not all(name in COMMON or OWN.fullmatch(name) for name in names)
    try:
        gitignore.write(env.disk, data, SECRET_PATTERNS if is_shared else ('*',))
    except OSError as e:
        if not is_full(e):  # a cluster on a full disk must still stop and start
            raise


def note_earlier(data: Path, env: Env) -> None:
    """Record the files that already have a cluster's names. Call it before the first command writes to a directory."""
    names = env.disk.listdir(data)
    earlier = sorted(name for name in names if (name in COMMON or OWN.fullmatch(name)) and not _is_empty(data / name))
    signs = (*LEFTOVERS, *REMAINS)
    if earlier and not {'.lock', LAYOUT_FILE} & set(names) and not any(any(data.glob(sign)) for sign in signs):
        env.disk.replace(data / EARLIER_FILE, '\n'.join(earlier).encode())


def _is_empty(path: Path) -> bool:
    return presence.is_dir(path, follow_symlinks=False) and not any(path.iterdir())


def _is_own(path: Path, env: Env) -> bool:
    if path.name == gitignore.FILE:
        return gitignore.is_ours(env.disk, path.parent)
    if path.name == CONFIG_FILE:
        return presence.is_symlink(path)
    match = OWN.fullmatch(path.name)
    if not match:
        return path.name == EARLIER_FILE
    role = match['role'] or match['store']
    if not role:
        return True
    return presence.is_dir(path) and (not (names := {p.name for p in path.iterdir()}) or bool(names & CONTENTS[role]))


def remove(data: Path, env: Env, backups: tuple[str, ...] = ()) -> list[str]:
    """Delete a cluster's files, and return the names that stay; empty if the directory is gone. Raises ClusterError.

    backups: directories that stay wherever they are.
    """
    from knode.images.door.directories import remove_tree  # noqa: PLC0415 — every command that takes the lock imports this module

    names = {path.name for path in data.iterdir()}
    earlier = env.disk.read(data / EARLIER_FILE).decode().split('\n') if EARLIER_FILE in names else []
    held = {path.relative_to(data).parts[:1] for one in backups if (path := Path(one).resolve()).is_relative_to(data)}
    kept = {n for n in names if n in earlier or (n,) in held or not (n in COMMON or _is_own(data / n, env))}
    if kept - {CONFIG_FILE}:
        kept |= names & COMMON
    # The layout goes last, so that the command can be repeated after a failure.
    paths = [
        data / name
        for name in sorted(names - kept, key=lambda n: (n == EARLIER_FILE, n == LAYOUT_FILE, n == gitignore.FILE))
    ]
    try:
        for path in paths:
            if presence.is_dir(path, follow_symlinks=False):
                remove_tree(path)
            path.unlink(missing_ok=True)
        if not kept:
            data.rmdir()
    except OSError as e:
        raise ClusterError(f'cannot delete {e.filename or data}: {e.strerror or e}.') from e
    return sorted(kept)
