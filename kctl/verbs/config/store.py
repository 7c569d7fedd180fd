"""The user's kubeconfig files, as `kctl config` reads and changes them.

They are read as one, and the first definition of a name counts. An entry is changed in the file that defines it, and a
new one goes into the first file that exists.
Source: client-go tools/clientcmd/config.go (ModifyConfig, GetDefaultFilename), api/v1/types.go.
"""

import base64
import contextlib
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from kclient.blocking.errors import CommandError
from kclient.errors import ConfigError
from kclient.kubefile import FILE_FIELDS, SECTIONS, Entry, KubeFiles
from kcore import presence
from kcore.env import Env
from kcore.meta.objects import Obj
from kctl.verbs.lib import values
from kctl.verbs.lib.session import Session, home_file, warn
from kubeling.cluster.access import merging
from kubeling.cluster.errors import ClusterError

ALWAYS_WRITTEN: dict[str, Obj] = {'clusters': {'server': ''}, 'contexts': {'cluster': '', 'user': ''}, 'users': {}}
"""The fields that kubectl writes even if they are empty."""


class Store:
    """The kubeconfig of one command. Its methods raise CommandError."""

    def __init__(self, session: Session) -> None:
        self._env = Env.real()
        paths = session.kubeconfig_files() or [home_file()]
        with _as_command_errors():
            self.files = KubeFiles(paths, self._env, missing_ok=True)
        self.default_file = next((path for path in paths if presence.exists(path)), paths[-1])

    def entries(self, section: str) -> dict[str, Entry]:
        """The entries of a section, sorted by name."""
        return {entry.name: entry for entry in sorted(self.files.all(section), key=lambda entry: entry.name)}

    def file_of(self, section: str, name: str) -> Path:
        entry = self.entries(section).get(name)
        return entry.file if entry else self.default_file

    def settings(self) -> Obj:
        """The top-level fields that are no entries, such as `preferences`."""
        with _as_command_errors():
            documents = [merging.read(path, self._env) for path in reversed(self.files.paths)]
        return {field: each[field] for each in documents for field in ('preferences', 'extensions') if each.get(field)}

    @contextlib.contextmanager
    def changing(self, path: Path) -> Iterator[Obj]:
        """Lock a file and yield its content, which replaces the file unless the block raises."""
        path = path.resolve()  # a symbolic link stays one
        mode = stat.S_IMODE(path.stat().st_mode) if presence.exists(path) else 0o600
        if presence.exists(path) and not os.access(path, os.W_OK):  # a replacement needs only the folder's right
            raise CommandError(f'{path} cannot be written: permission denied')
        with _as_command_errors(), merging.changing(path, self._env, mode) as document:
            before = _without_namespaces(document)
            yield document
            document.update(_normalised(document))
        if presence.exists(path.parent / 'cluster.json') and _without_namespaces(document) != before:
            warn(f'Warning: a start of the cluster writes {path} anew, and keeps only the namespaces of its contexts.')

    @contextlib.contextmanager
    def changing_entry(self, section: str, name: str) -> Iterator[Obj]:
        """Yield the fields of an entry to change them. A missing entry is made."""
        with self.changing(self.file_of(section, name)) as document:
            entry = merging.entry(document, section, name)
            if not entry:
                entry = {'name': name}
                document[section] = [*(document.get(section) or ()), entry]
            entry[SECTIONS[section]] = entry.get(SECTIONS[section]) or {}
            yield entry[SECTIONS[section]]

    def delete(self, section: str, name: str) -> None:
        with self.changing(self.file_of(section, name)) as document:
            document[section] = [entry for entry in document.get(section) or () if entry.get('name') != name]

    def select(self, context: str) -> None:
        """Set current-context. It is cleared in the first file that has one."""
        with _as_command_errors():
            having = [path for path in self.files.paths if merging.read(path, self._env).get('current-context')]
        with self.changing(having[0] if having and not context else self.default_file) as document:
            document['current-context'] = context

    def embedded(self, entry: Entry) -> Obj:
        """An entry's fields, with the content of each file in place of its name."""
        body = dict(entry.body)
        for field in FILE_FIELDS:
            if body.get(field):
                if body.get(f'{field}-data'):
                    raise CommandError('cannot have values for both path and contents')
                with _as_command_errors():
                    body[f'{field}-data'] = base64.b64encode(self.files.file(entry, field) or b'').decode()
                del body[field]
        return body


def _normalised(document: Obj) -> Obj:
    sections = {
        section: listed(section, {one.get('name', ''): one.get(key) for one in document.get(section) or ()})
        for section, key in SECTIONS.items()
    }
    return {'apiVersion': 'v1', 'kind': 'Config', 'current-context': document.get('current-context', ''), **sections}


def _without_namespaces(document: Obj) -> Obj:
    copied = _normalised(document)
    for entry in copied['contexts'] or ():
        entry['context'].pop('namespace', None)
    return copied


def listed(section: str, bodies: dict[str, Obj | None]) -> list[Obj] | None:
    """A section as kubectl writes it: sorted by name, and without empty fields."""
    entries = []
    for name in sorted(bodies, key=str):
        body = ALWAYS_WRITTEN[section] | values.given(bodies[name] or {})
        if isinstance(body.get('exec'), dict):
            is_beta = body['exec'].get('apiVersion') == 'client.authentication.k8s.io/v1beta1'
            defaults: Obj = {'args': None, 'command': '', 'env': None, 'provideClusterInfo': False}
            body['exec'] = defaults | ({'interactiveMode': 'IfAvailable'} if is_beta else {}) | body['exec']
        entries.append({SECTIONS[section]: body, 'name': name})
    return entries or None


@contextlib.contextmanager
def _as_command_errors() -> Iterator[None]:
    try:
        yield
    except (ConfigError, ClusterError) as e:
        raise CommandError(str(e)) from None
    except OSError as e:
        raise CommandError(f'the kubeconfig cannot be written: {e}') from None
