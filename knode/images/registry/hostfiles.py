"""Settings for registries that change while a node runs: containerd's hosts.toml, and the names of local registries.

Source: containerd's manual, hosts.md.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from yarl import URL

from kcore import textfile
from kcore.env import Disk
from kcore.meta.objects import Obj
from knode.images.registry.hosts import Endpoint, Hosts
from knode.node.errors import ImageError

FOLDER = 'certs.d'
"""The folder in a node's data directory that has a `HOST/hosts.toml` for some registries."""
FILE = 'hosts.toml'
ANY_HOST = '_default'


def mirrors_in(text: str) -> tuple[str, ...]:
    """The URLs from which a hosts.toml lets a node pull, in order. Raises ValueError."""
    return tuple(servers_in(text))


def servers_in(text: str, host: str = '') -> dict[str, Obj]:
    """Those URLs, each with its settings. host: the server of a file that names none. Raises ValueError."""
    import tomllib  # noqa: PLC0415 — few nodes have such a file

    document = tomllib.loads(text)
    hosts = document.pop('host', {})
    if not isinstance(hosts, dict) or not all(isinstance(entry, dict) for entry in hosts.values()):
        raise ValueError('each mirror needs a table [host."URL"]')
    servers = {url: entry for url, entry in hosts.items() if 'pull' in str(entry.get('capabilities', 'pull'))}
    last = document and (document.pop('server', '') or host)
    if last:
        servers.setdefault(str(last), document)
    return {without_version(url): entry for url, entry in servers.items()}


def without_version(text: str) -> str:
    """A URL as `--registry-mirror` has it, whose path follows `/v2`."""
    url = URL(text if '://' in text else f'https://{text}')
    return str(url.origin().with_path(f'{url.path}/'.removeprefix('/v2/').strip('/')))


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeHosts(Hosts):
    """The settings of a node's flags, completed by its files at each pull."""

    disk: Disk
    folder: Path
    address_of: Callable[[str], str]
    """Returns the address of a registry of this machine, which speaks plain HTTP; nothing for any other name."""

    def endpoints(self, host: str) -> tuple[Endpoint, ...]:
        """The servers to ask for a registry's images. Raises ImageError."""
        mirrors = dict.fromkeys((*self._mirrors_of(host), *self.mirrors.get(host, ())))

        def located(endpoint: Endpoint) -> Endpoint:
            address = self.address_of(endpoint.url.host or '')
            if not address:
                return endpoint
            return replace(endpoint, url=endpoint.url.with_scheme('http').with_host(address), stands_for=host)

        return tuple(map(located, Hosts.endpoints(replace(self, mirrors={host: tuple(mirrors)}), host)))

    def _mirrors_of(self, host: str) -> tuple[str, ...]:
        for file in (self.folder / host / FILE, self.folder / ANY_HOST / FILE):
            try:
                return mirrors_in(textfile.decode(self.disk.read(file), 'the file'))
            except FileNotFoundError:
                continue
            except (OSError, ValueError) as e:
                raise ImageError(f'{file}: {e}') from e
        return ()
