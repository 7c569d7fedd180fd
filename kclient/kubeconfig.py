"""kubeconfig: servers, trusted authorities and credentials.

Source of the format: client-go tools/clientcmd/api/v1/types.go.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote

from kclient.errors import ConfigError
from kclient.kubefile import Entry, KubeFiles
from kclient.overrides import AUTHORITY_AND_INSECURE, Overrides, entries_of
from kclient.servers import common_of, servers_of
from kcore import textfile
from kcore.env import Env
from kcore.network.trust import foreign_client

if TYPE_CHECKING:
    from kclient.execplugin import Credential

AUTHORITY_SETTING = "the kubeconfig's certificate-authority"
_CONTROL_CHARACTER = re.compile(r'[\x00-\x08\n-\x1f\x7f]')
"""What the value of a header must not contain. Source: RFC 9110, 5.5."""


class Origin(NamedTuple):
    """What a ClientConfig was made from, and how to make it anew."""

    path: Path
    contents: tuple[tuple[Path, bytes], ...]
    again: Callable[[], ClientConfig | None]
    """Reads the configuration again."""
    ends: datetime | None = None
    """When the credentials from an exec plugin expire; None if they never do."""
    plugin: Callable[[], Credential] | None = None
    """Runs the exec plugin that gave the credentials. Raises ConfigError."""
    token_file: Path | None = None

    def is_expired(self, env: Env) -> bool:
        return self.ends is not None and env.clock.wall() >= self.ends

    def changed(self, env: Env) -> bool:
        """Whether the files have changed or the credentials have expired. Raises ConfigError when a file is gone."""
        if self.is_expired(env):
            return True
        for path, data in self.contents:
            try:
                if env.disk.read(path) != data:
                    return True
            except OSError as e:
                raise ConfigError(f'{path}: {e}') from e
        return False


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """How to reach one cluster."""

    servers: tuple[str, ...]
    """Base URLs, the preferred one first."""
    ca_data: bytes | None = None
    """The trusted CAs in PEM; None trusts the system's."""
    client_cert: bytes | None = field(default=None, repr=False)
    client_key: bytes | None = field(default=None, repr=False)
    token: str = field(default='', repr=False)
    namespace: str = 'default'
    """The context's namespace; only the command line uses it."""
    insecure: bool = False
    server_name: str = ''
    """Name to expect in the server's certificate instead of the URL's host."""
    origin: Origin | None = field(default=None, compare=False, repr=False)
    """The source of this configuration, for reloading it; None if it cannot change."""
    proxy: str = field(default='', repr=False)
    """URL of the proxy that the kubeconfig chooses; empty: the environment decides."""
    acting_as: tuple[tuple[str, str], ...] = ()
    """Headers of the user to impersonate."""
    cluster: str = ''
    """The cluster's name in the kubeconfig."""
    compression: bool = True
    """Whether the server may compress large answers."""
    common: str = ''
    """The one of `servers` that leads to any of the others; empty if there is none."""

    @property
    def failover_servers(self) -> tuple[str, ...]:
        """The preferred server and its substitutes. `common` is none: a probe there may reach another process."""
        return (*self.servers[:1], *(server for server in self.servers[1:] if server != self.common))

    def current(self, env: Env) -> ClientConfig:
        """This configuration, or a reloaded one if its files have changed. Raises ConfigError."""
        if self.origin is None or not self.origin.changed(env):
            return self
        return self.origin.again() or self

    def renewed(self, env: Env, *, was_refused: bool = False) -> ClientConfig:
        """This configuration with current credentials, for the same servers and user. Raises ConfigError.

        An exec plugin runs if its credentials have expired, or if the server has responded to them with 401.
        A token file that is gone or empty leaves the last token in place.
        Source: client-go plugin/pkg/client/auth/exec/exec.go (RoundTrip), transport/token_source.go.
        """
        origin = self.origin
        if origin is None:
            return self
        if origin.plugin is not None and (was_refused or origin.is_expired(env)):
            given = origin.plugin()
            origin = origin._replace(ends=given.ends)
            return replace(self, token=given.token, client_cert=given.certificate, client_key=given.key, origin=origin)
        if origin.token_file is None:
            return self
        try:
            token = _token_in(env.disk.read(origin.token_file), origin.token_file)
        except OSError:
            return self
        return self if token in {'', self.token} else replace(self, token=token)

    def ssl_context(self) -> ssl.SSLContext | None:
        """The TLS context for the servers; None if none of them uses TLS. Raises ConfigError on unusable PEM."""
        if not any(s.startswith('https:') for s in self.servers):
            return None
        pair = (self.client_cert, self.client_key) if self.client_cert and self.client_key else None
        try:
            authorities = self.ca_data.decode() if self.ca_data else None
            return foreign_client(authorities, pair=pair, insecure=self.insecure, setting=AUTHORITY_SETTING)
        except (ssl.SSLError, UnicodeDecodeError, ValueError) as e:
            raise ConfigError(f'kubeconfig: certificate or key cannot be read: {e}') from e


def load(
    path: Path | Sequence[Path], env: Env, context: str | None = None, overrides: Overrides | None = None
) -> ClientConfig:
    """Read a kubeconfig, or several files as one. Raises ConfigError naming file and field."""
    paths = (path,) if isinstance(path, Path) else tuple(path)
    files = KubeFiles(paths, env, missing_ok='server' in (overrides or {}).get('cluster', {}))
    chosen, cluster, user = entries_of(files, context, overrides or {})
    servers = servers_of(files, cluster)
    authority = files.data(cluster, 'certificate-authority')
    has_tls = all(server.startswith('https:') for server in servers)
    insecure = cluster.body.get('insecure-skip-tls-verify')
    if not isinstance(insecure, bool | None):
        raise ConfigError(f'{cluster.file}: clusters[].cluster.insecure-skip-tls-verify: must be a boolean')
    if insecure and authority and has_tls:
        raise ConfigError(f'{cluster.file}: {AUTHORITY_AND_INSECURE}')
    # As in client-go, no credentials are sent without TLS.
    login = user if has_tls else user._replace(body={})
    if login.body.get('auth-provider') is not None:
        raise ConfigError(f'{user.file}: users[].user.auth-provider is not supported; `exec` has taken its place')
    token = _token(files, login)
    certificate = files.data(login, 'client-certificate')
    key = files.data(login, 'client-key')
    uses_plugin = login.body.get('exec') is not None and not (token or certificate)
    token_file = login.body.get('tokenFile')
    config = ClientConfig(
        servers=servers,
        common=common_of(cluster),
        ca_data=authority,
        client_cert=certificate,
        client_key=key,
        token=token,
        namespace=str(chosen.body.get('namespace') or 'default'),
        insecure=bool(insecure),
        server_name=str(cluster.body.get('tls-server-name') or ''),
        proxy=str(cluster.body.get('proxy-url') or ''),
        acting_as=_acting_as(user),
        cluster=cluster.name,
        origin=Origin(
            paths[0] if paths else chosen.file,
            tuple(files.contents.items()),
            lambda: load(paths, env, context, overrides),
            plugin=partial(_ask_plugin, files, login, cluster) if uses_plugin else None,
            token_file=login.file.parent / str(token_file) if token_file else None,
        ),
    )
    return config.renewed(env, was_refused=True) if uses_plugin else config  # it has no credentials yet


def _token(files: KubeFiles, user: Entry) -> str:
    """The token in the user's token file; else, or if that file is missing or empty, the one in the kubeconfig."""
    inline = str(user.body.get('token') or '')
    try:
        content = files.file(user, 'tokenFile')
    except ConfigError:
        if not inline:
            raise
        content = None
    from_file = _token_in(content or b'', user.file)
    if content is not None and not (from_file or inline):
        raise ConfigError(f'{user.file}: tokenFile: {user.body["tokenFile"]} is empty')
    return from_file or _header_value(inline, f'{user.file}: the token')


def _token_in(content: bytes, source: Path) -> str:
    try:
        return _header_value(textfile.decode(content, source).strip(), f'{source}: the token of the tokenFile')
    except textfile.NotUtf8 as e:
        raise ConfigError(str(e)) from None


def _ask_plugin(files: KubeFiles, user: Entry, cluster: Entry) -> Credential:
    from kclient import execplugin  # noqa: PLC0415 — few kubeconfigs name a program

    given = execplugin.ask(files, user, cluster)
    _header_value(given.token, f'{user.file}: exec: the token')
    return given


def _header_value(value: str, what: str) -> str:
    """Return the value if a header can hold it. Raises ConfigError, where an HTTP library's error would quote it."""
    if _CONTROL_CHARACTER.search(value):
        raise ConfigError(f'{what} has a line break or another control character')
    return value


def _acting_as(user: Entry) -> tuple[tuple[str, str], ...]:
    given = user.body
    if not isinstance(given.get('as-groups') or [], list):
        raise ConfigError(f'{user.file}: users[].user.as-groups must be a list')
    extra = (given.get('as-user-extra') or {}).items()
    headers = [
        ('Impersonate-User', str(given.get('as') or '')),
        ('Impersonate-Uid', str(given.get('as-uid') or '')),
        *(('Impersonate-Group', str(group)) for group in given.get('as-groups') or ()),
        *((f'Impersonate-Extra-{quote(key, safe="")}', str(value)) for key, values in extra for value in values),
    ]
    return tuple((name, _header_value(value, f'{user.file}: {name}')) for name, value in headers if value)
