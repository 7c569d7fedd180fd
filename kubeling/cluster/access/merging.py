"""Adds entries to the user's kubeconfig files, and removes them. The caller decides which entries are its own.

Source: client-go tools/clientcmd/config.go (ModifyConfig, which file is written, `<file>.lock`).
"""

import contextlib
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from kclient.kubefile import SECTIONS, syntax_error
from kcore import filelocks, goyaml, presence
from kcore.covers import covered
from kcore.env import Env
from kcore.meta.objects import Obj, get_path
from kubeling.cluster.errors import ClusterError

Entries = Mapping[str, list[Obj]]
"""The clusters, contexts and users that belong together, by section."""


def named_files() -> list[Path]:
    """The files of $KUBECONFIG."""
    return [Path(name).resolve() for name in os.environ.get('KUBECONFIG', '').split(os.pathsep) if name]


def usual_file() -> Path:
    return (Path.home() / '.kube' / 'config').resolve()


def entry(document: Obj, section: str, name: str) -> Obj:
    """The entry of a section that has this name; empty if there is none."""
    return next((one for one in document.get(section) or () if one.get('name') == name), {})


def add(path: Path, entries: Entries, context: str, check: Callable[[Obj], None], env: Env) -> None:
    """Add entries to a kubeconfig file, replacing those of the same names, and select a context.

    A context keeps its namespace.

    check: gets the file's content while it is locked, and raises if another cluster has the names.
    Raises ClusterError, OSError.
    """
    with changing(path, env) as document:
        check(document)
        for new in entries['contexts']:
            namespace = get_path(entry(document, 'contexts', new['name']), 'context.namespace')
            if namespace:
                new['context']['namespace'] = namespace
        for section in SECTIONS:
            names = [new['name'] for new in entries[section]]
            others = [one for one in document.get(section) or () if one.get('name') not in names]
            document[section] = others + entries[section]
        document['current-context'] = context


def remove(paths: Iterable[Path], find: Callable[[Obj], Entries], env: Env) -> None:
    """Remove from each file the entries that `find` returns for its content. Raises ClusterError, OSError."""
    for path in paths:
        try:
            is_merged = bool(find(read(path, env)))
        except ClusterError:  # an unusable file has no entry that a client would find
            continue
        if is_merged:
            with changing(path, env) as document:
                own = find(document)
                for section in own:
                    document[section] = [one for one in document.get(section) or () if one not in own[section]]
                if document.get('current-context') in [one['name'] for one in own.get('contexts', ())]:
                    document['current-context'] = ''


def read(path: Path, env: Env) -> Obj:
    """Read a kubeconfig file. A missing file counts as an empty one. Raises ClusterError."""
    path = covered(path)
    if os.path.exists(path) and not presence.is_file(path) and path != Path(os.devnull):
        raise ClusterError(f'{path} is not a regular file.')
    try:
        text = env.disk.read(path) if env.disk.exists(path) else b''
        document, *more = [one for one in goyaml.load_all(text) if one is not None] or [{}]
    except OSError as e:
        raise ClusterError(f'{path} cannot be read as a kubeconfig: {e.strerror}.') from e
    except goyaml.ERRORS as e:
        raise ClusterError(f'{syntax_error(e, path)}.') from None
    if not isinstance(document, dict) or more or not all(_is_section(document.get(name)) for name in SECTIONS):
        raise ClusterError(f'{path} is not a kubeconfig.')
    return document or {'apiVersion': 'v1', 'kind': 'Config'}


def _is_section(value: object) -> bool:
    return value is None or (isinstance(value, list) and all(isinstance(entry, dict) for entry in value))


@contextlib.contextmanager
def changing(path: Path, env: Env, mode: int = 0o600) -> Iterator[Obj]:
    """Lock a kubeconfig file and yield its content, which is written back after the block. Raises ClusterError."""
    path = covered(path)
    if path == Path(os.devnull):
        yield read(path, env)
        return
    env.disk.mkdir(path.parent)
    lock = path.with_name(f'{path.name}.lock')
    with contextlib.ExitStack() as held:
        with contextlib.suppress(OSError):  # NFS locks no directory; the lock file still protects
            held.enter_context(filelocks.locked(path.parent, os.O_RDONLY))  # our own commands wait for each other
        try:
            os.close(os.open(lock, os.O_CREAT | os.O_EXCL, 0o600))
        except FileExistsError:
            raise ClusterError(f'{path} is being changed by another program; if not, delete {lock}.') from None
        held.callback(env.disk.remove, lock)
        document = read(path, env)
        yield document
        env.disk.replace(path, goyaml.dump(document, sort_keys=False).encode(), mode)
