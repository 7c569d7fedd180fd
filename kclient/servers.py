"""Which servers of a kubeconfig belong to one cluster.

The format has one server per cluster. No shared field proves that two entries are one cluster: minikube signs all its
profiles with one authority. So the file's writer declares it in an extension of the cluster entry, which other programs
preserve. Kubeling's files without the extension are recognised by their entries' names.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from kclient.errors import ConfigError
from kclient.kubefile import Entry, KubeFiles

EXTENSION = 'kubeling.dev/servers'
_UNMARKED_NAMES = re.compile(r'(kubeling|cluster)(-[2-9]|-[1-9][0-9]+)?')
"""The names of the cluster entries in Kubeling's files without the extension.

`kctl cluster up` wrote `kubeling`, `kubeling-2`, …, and a node that joined `cluster`, `cluster-2`, ….
"""


def extensions(servers: Sequence[str], common: str = '') -> list[dict[str, Any]]:
    """The `extensions` field for the kubeconfig's cluster entry of each of these servers."""
    marked = {'common': common} if common else {}
    return [{'name': EXTENSION, 'extension': {'servers': list(servers), **marked}}]


def common_of(cluster: Entry) -> str:
    """The URL at which all servers of the cluster listen; empty if there is none."""
    return str((_extension(cluster) or {}).get('common') or '')


def servers_of(files: KubeFiles, cluster: Entry) -> tuple[str, ...]:
    """The URL of `cluster`, then those of the other servers of the same cluster. Raises ConfigError."""
    first = _url(cluster, cluster.body.get('server'))
    return tuple(dict.fromkeys([first, *_others(files, cluster)]))


def without_login(url: str) -> str:
    """A URL for a message, without its user and password."""
    return re.sub(r'^(\w+://)?[^/]*@', r'\1', url)


def _extension(cluster: Entry) -> Mapping[str, Any] | None:
    for extension in cluster.body.get('extensions') or ():
        if isinstance(extension, Mapping) and extension.get('name') == EXTENSION:
            return extension.get('extension') or {}
    return None


def _others(files: KubeFiles, cluster: Entry) -> Iterator[str]:
    extension = _extension(cluster)
    if extension is not None:
        for server in extension.get('servers') or ():
            yield _url(cluster, server)
        return
    family = _family(cluster)
    authority = files.data(cluster, 'certificate-authority')
    if family is None or authority is None:
        return
    for other in files.all('clusters'):
        of_one_file = other.file == cluster.file and _family(other) == family and not other.body.get('extensions')
        if of_one_file and files.data(other, 'certificate-authority') == authority:
            yield _url(other, other.body.get('server'))


def _family(cluster: Entry) -> str | None:
    found = _UNMARKED_NAMES.fullmatch(cluster.name)
    return found[1] if found else None


def _url(cluster: Entry, server: object) -> str:
    text = str(server or '')
    if not text.startswith(('http://', 'https://')):
        raise ConfigError(
            f'{cluster.file}: clusters[].cluster.server: {without_login(text)!r} is not an http or https URL'
        )
    return text.rstrip('/')
