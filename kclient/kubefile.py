"""The files behind a kubeconfig, read as one document.

With several files, the first definition of a context, cluster or user wins, and so does the first current-context.
Paths in an entry are relative to the entry's own file.
Source: client-go tools/clientcmd/loader.go (ClientConfigLoadingRules.Load), api/v1/types.go.
"""

import base64
import binascii
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from kclient.errors import ConfigError
from kcore import goyaml, yamltree
from kcore.covers import covered
from kcore.env import Env

SECTIONS = {'contexts': 'context', 'clusters': 'cluster', 'users': 'user'}
FILE_FIELDS = ('certificate-authority', 'client-certificate', 'client-key')
"""The fields that name a file. Each has a sibling with `-data`, which holds the content instead."""


class Entry(NamedTuple):
    """A named context, cluster or user."""

    name: str
    body: Mapping[str, Any]
    file: Path


def syntax_error(error: Exception, path: Path) -> str:
    """One of `goyaml.ERRORS` in one line, without the text that it quotes: a password may look like a tag or alias."""
    if isinstance(error, yamltree.Refused):
        error.problem = re.sub(r"""!\S.*|['"].*['"]""", '…', error.problem or '')
    return goyaml.complaint(error, path)


class KubeFiles:
    def __init__(self, paths: Sequence[Path], env: Env, *, missing_ok: bool = False) -> None:
        """Read the files. Missing ones are skipped, but one must exist unless `missing_ok`. Raises ConfigError."""
        self._env = env
        self.paths = tuple(map(covered, paths))
        self.contents: dict[Path, bytes] = {}
        """The content of each file that was read, to detect later changes."""
        self.current_context = ''
        self._entries: dict[str, dict[str, Entry]] = {section: {} for section in SECTIONS}
        for path in self.paths:
            try:
                self._add(path, env.disk.read(path))
            except FileNotFoundError:
                continue
            except OSError as e:
                raise ConfigError(f'{path}: cannot be read as a kubeconfig: {e}') from e
        if not (self.contents or missing_ok):
            raise ConfigError(f'{self}: no such kubeconfig file')

    def __str__(self) -> str:
        return os.pathsep.join(map(str, self.paths)) or 'no kubeconfig'

    def _add(self, path: Path, text: bytes) -> None:
        try:
            document = goyaml.load(text)
        except goyaml.ERRORS as e:
            raise ConfigError(syntax_error(e, path)) from None
        if not isinstance(document, dict | None):
            raise ConfigError(f'{path}: is not a kubeconfig: a mapping is expected')
        self.contents[path] = text
        document = document or {}
        self.current_context = self.current_context or str(document.get('current-context') or '')
        for section, key in SECTIONS.items():
            entries = document.get(section) or []
            if not isinstance(entries, list):
                raise ConfigError(f'{path}: is not a kubeconfig: {section} must be a list')
            names: set[str] = set()
            for entry in entries:
                if isinstance(entry, dict):
                    if not isinstance(entry.get(key) or {}, dict):
                        raise ConfigError(f'{path}: is not a kubeconfig: {section}[].{key} must be a mapping')
                    name = str(entry.get('name') or '')
                    if name in names:
                        raise ConfigError(f'{path}: {section}: the name {name!r} occurs twice')
                    names.add(name)
                    self._entries[section].setdefault(name, Entry(name, entry.get(key) or {}, path))

    def entry(self, section: str, name: str) -> Entry:
        """The named entry of a section. Raises ConfigError."""
        try:
            return self._entries[section][name]
        except KeyError:
            raise ConfigError(f'{self}: {section}: there is no {SECTIONS[section]} named {name!r}') from None

    def all(self, section: str) -> Sequence[Entry]:
        return tuple(self._entries[section].values())

    def data(self, entry: Entry, field: str) -> bytes | None:
        """`<field>-data` (base64), or the file that `<field>` names. Raises ConfigError."""
        inline = entry.body.get(f'{field}-data')
        if not inline:
            return self.file(entry, field)
        try:
            return base64.b64decode(re.sub('[\r\n]', '', inline), validate=True)  # Go skips line ends
        except (binascii.Error, ValueError, TypeError) as e:
            raise ConfigError(f'{entry.file}: {field}-data is not base64: {e}') from e

    def file(self, entry: Entry, field: str) -> bytes | None:
        """The content of the file that `field` names; None where it names none. Raises ConfigError."""
        named = entry.body.get(field)
        if not named:
            return None
        path = entry.file.parent / str(named)
        try:
            return self.contents.setdefault(path, self._env.disk.read(path))
        except OSError as e:
            raise ConfigError(f'{entry.file}: {field}: {e}') from e
