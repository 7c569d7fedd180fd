"""kubeconfig: servers, trusted authorities and credentials.

Source of the format: client-go tools/clientcmd/api/v1/types.go.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from kclient.errors import ConfigError
from kclient.kubefile import Entry, KubeFiles
from kclient.overrides import Overrides, entries_of
from kclient.servers import common_of, servers_of
from kcore.env import Env
from kcore.network.trust import foreign_client


@dataclass(frozen=True, slots=True)
class Origin:
    """What a ClientConfig was made from, and how to make it anew."""

    path: Path
    context: str | None
    contents: tuple[tuple[Path, bytes], ...]
    again: Callable[[], ClientConfig | None] | None = None
    """Reads the configuration again; by default `context` is loaded from `path`."""
    ends: datetime | None = None
    """When the credentials from an exec plugin expire; None if they never do."""

    def changed(self, env: Env) -> bool:
        """Whether the files have changed or the credentials have expired. Raises ConfigError when a file is gone."""
        if self.ends is not None and env.clock.wall() >= self.ends:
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
    proxy: str = ''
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
        if self.origin.again is None:
            return load(self.origin.path, env, self.origin.context)
        return self.origin.again() or self

    def ssl_context(self) -> ssl.SSLContext | None:
        """The TLS context for the servers; None if none of them uses TLS. Raises ConfigError on unusable PEM."""
        if not any(s.startswith('https:') for s in self.servers):
            return None
        pair = (self.client_cert, self.client_key) if self.client_cert and self.client_key else None
        try:
            return foreign_client(self.ca_data.decode() if self.ca_data else None, pair=pair, insecure=self.insecure)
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
    # As in client-go, no credentials are sent without TLS.
    has_tls = all(server.startswith('https:') for server in servers)
    token, certificate, key, ends = _credentials(files, user, cluster) if has_tls else ('', None, None, None)
    insecure = cluster.body.get('insecure-skip-tls-verify')
    if not isinstance(insecure, bool | None):
        raise ConfigError(f'{cluster.file}: clusters[].cluster.insecure-skip-tls-verify: must be a boolean')
    return ClientConfig(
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
            context,
            tuple(files.contents.items()),
            lambda: load(paths, env, context, overrides),
            ends,
        ),
    )


def _credentials(
    files: KubeFiles, user: Entry, cluster: Entry
) -> tuple[str, bytes | None, bytes | None, datetime | None]:
    """The user's token, certificate, key and their expiry.

    A token file takes precedence over a token, and both over an exec plugin.
    """
    if 'auth-provider' in user.body:
        raise ConfigError(f'{user.file}: users[].user.auth-provider is not supported; `exec` has taken its place')
    from_file = files.file(user, 'tokenFile')
    token = from_file.decode('utf-8').strip() if from_file else str(user.body.get('token') or '')
    certificate = files.data(user, 'client-certificate')
    key = files.data(user, 'client-key')
    if 'exec' not in user.body or token or certificate:
        return token, certificate, key, None
    from kclient import execplugin  # noqa: PLC0415 — few kubeconfigs name a program

    given = execplugin.ask(files, user, cluster)
    return given.token, given.certificate, given.key, given.ends


def _acting_as(user: Entry) -> tuple[tuple[str, str], ...]:
    given = user.body
    if not isinstance(given.get('as-groups') or [], list):
        raise ConfigError(f'{user.file}: users[].user.as-groups must be a list')
    extra = ((f'Impersonate-Extra-{k}', str(v)) for k, vs in (given.get('as-user-extra') or {}).items() for v in vs)
    headers = [
        ('Impersonate-User', str(given.get('as') or '')),
        ('Impersonate-Uid', str(given.get('as-uid') or '')),
        *(('Impersonate-Group', str(group)) for group in given.get('as-groups') or ()),
        *extra,
    ]
    return tuple((name, value) for name, value in headers if value)
