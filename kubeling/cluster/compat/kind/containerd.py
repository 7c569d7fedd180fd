"""The mirrors and logins that a configuration gives containerd and the kubelet, in patches and in mounted files.

All nodes get them, and the files are read once. Source: containerd's manual, cri/registry.md and hosts.md.
"""

import json
import re
import tomllib
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kcore import textfile
from kcore.meta.objects import Obj
from kcore.meta.patch.merge import merge_patch
from knode.images.door.registry_settings import FILE, servers_in, without_version
from kubeling import files
from kubeling.cluster.compat.kind import patches
from kubeling.cluster.compat.kind.config import Config
from kubeling.cluster.compat.kind.mounts import AUTHORITIES, Mounts
from kubeling.cluster.compat.nearest import Warn
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import values
from kubeling.cluster.settings.overrides import Overrides, override

SOURCE = 'containerdConfigPatches'
HOSTS_FOLDER = '/etc/containerd/certs.d'
LOGIN_FILES = ('/var/lib/kubelet/config.json', '/root/.docker/config.json')
_PLUGINS = ('cri', 'io.containerd.grpc.v1.cri', 'io.containerd.cri.v1.images')
"""The plugin that pulls images, in the three versions of containerd's configuration."""
_REGISTRY = re.compile(rf'plugins\.(?:{"|".join(map(re.escape, _PLUGINS))})\.registry\.(.+)')
_OF_HOST = re.compile(r'(mirrors|configs)\.(.+)\.(endpoint|auth\.\w+|tls\.\w+)')


class Registries:
    """Collects the settings for registries."""

    def __init__(self, warn: Warn) -> None:
        self._warn = warn
        self._mirrors: list[str] = []
        self._insecure: list[str] = []
        self._logins: dict[str, Obj] = {}
        self._folders = [HOSTS_FOLDER]

    def read(self, config: Config, mounts: Mounts) -> Overrides:
        """Raises ClusterError, CommandError."""
        document: Obj = {'plugins': {name: {'registry': {'mirrors': {}, 'configs': {}}} for name in _PLUGINS}}
        for text in config.containerd_config_patches:
            document = merge_patch(document, _toml(text))
        for text in config.containerd_json_patches:
            document = patches.with_json_patch(document, text, f'{SOURCE}JSON6902', self._warn)
        for path, value in patches.leaves(document):
            if path != 'version' and not self._apply(path, value):
                self._ignore(SOURCE, path)
        for folder in self._folders:
            for host, file in mounts.in_subfolders(folder, FILE).items():
                self._read_hosts(host, file)
        for path in LOGIN_FILES:
            for file in mounts.files_at(path):
                self._read_logins(file)
        return override(
            registry_mirrors=tuple(dict.fromkeys(self._mirrors)),
            insecure_registries=tuple(dict.fromkeys(self._insecure)),
            registry_logins=json.dumps({'auths': self._logins}) if self._logins else '',
        )

    def _ignore(self, source: object, path: str) -> None:
        why = AUTHORITIES if path.endswith(('ca', 'ca_file')) else 'Kubeling has no such setting'
        self._warn(f'{source}: {path} is ignored: {why}')

    def _apply(self, path: str, value: Any) -> bool:
        """Take one field of containerd's configuration. Returns False if it has no equivalent."""
        below = _REGISTRY.fullmatch(path)
        if below and below[1] == 'config_path':
            self._folders = [folder for folder in str(value).split(':') if folder]
            return True
        found = below and _OF_HOST.fullmatch(below[1])
        match found.groups() if found else ():
            case ['mirrors', host, 'endpoint'] if isinstance(value, list):
                for url in value:
                    self._add_mirror(SOURCE, host, str(url))
            case ['configs', host, 'auth.username' | 'auth.password' | 'auth.auth' | 'auth.identitytoken' as key]:
                self._logins.setdefault(host, {})[key.removeprefix('auth.')] = str(value)
            case ['configs', host, 'tls.insecure_skip_verify']:
                self._insecure += [host] if value is True else []
            case _:
                return False
        return True

    def _add_mirror(self, source: object, host: str, endpoint: str, *, is_unverified: bool = False) -> None:
        try:
            url = without_version(endpoint).rstrip('/')
            self._mirrors += values.mirrors((f'{host}={url}',))
        except ValueError:
            self._warn(f'{source}: the mirror of {host} is ignored: it must be a plain URL for one registry')
            return
        if is_unverified or url.startswith('http://'):
            self._insecure.append(urlsplit(url).netloc)

    def _read_hosts(self, host: str, file: Path) -> None:
        try:
            servers = servers_in(textfile.decode(files.read_argument_file(file), 'the file'), host)
        except ValueError as e:
            raise ClusterError(f'{file}: {e}.') from None
        for url, entry in servers.items():
            self._add_mirror(file, host, url, is_unverified=entry.get('skip_verify') is True)
            for key in sorted(entry.keys() - {'capabilities', 'override_path', 'skip_verify'}):
                self._ignore(file, key)

    def _read_logins(self, file: Path) -> None:
        try:
            self._logins |= json.loads(files.read_argument_file(file)).get('auths', {})
        except ValueError, AttributeError, TypeError:
            raise ClusterError(f"extraMounts: {file} does not have the form of Docker's config.json.") from None


def _toml(text: str) -> Obj:
    try:
        return tomllib.loads(text)
    except (tomllib.TOMLDecodeError, RecursionError) as e:
        raise ClusterError(f'{SOURCE}: {e}.') from None
