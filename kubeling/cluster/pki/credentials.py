"""What a component or a person is certified as, and the kubeconfig that carries the certificate.

`pki.py` makes the certificates. This module does without `cryptography`, so a supervisor can import it.
"""

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kclient.errors import ConfigError
from kclient.kubefile import KubeFiles
from kclient.servers import extensions
from kcore import goyaml
from kcore.env import Env

RENEW_BEFORE_DAYS = 30
"""A leaf is renewed this many days before it expires, and an authority when a new leaf might outlast it."""
CONTEXT_ALIAS = 'kubeling'
"""The short name of the default context in every kubeconfig. The second API server's context is `kubeling-2`."""


@dataclass(frozen=True, slots=True)
class Leaf:
    """A certificate to issue: its file name, user and groups, and the names and addresses that it serves under."""

    name: str
    user: str
    groups: tuple[str, ...] = ()
    serves: tuple[str, ...] = ()


def kubeconfig(
    servers: Sequence[str],
    authority_pem: bytes,
    certificate_pem: bytes,
    key_pem: bytes,
    user: str,
    *,
    name: str = CONTEXT_ALIAS,
    first_alone: str = '',
    common: str = '',
    namespaces: Mapping[str, str] | None = None,
) -> bytes:
    """A kubeconfig with everything inline; the server that answers is found among all of the cluster.

    name:  of the cluster. The context for its first server has it, too, those for the others are `<name>.2`, …
    first_alone:  the first server's own URL, if all servers share `servers[0]`. Its context is `<name>.1`.
    common:  the one of `servers` that all of them share, if any.
    namespaces:  of those contexts that have one, by name.

    The contexts `kubeling`, `kubeling-2`, … stand for the same: short names, good as long as no other file is merged.
    """

    def encode(pem: bytes) -> str:
        return base64.b64encode(pem).decode()

    numbered = {1: first_alone} if first_alone else {}
    numbered.update(enumerate(servers[1:], start=2))
    urls = [servers[0], *numbered.values()]
    names = [name, *(f'{name}.{n}' for n in numbered)]
    aliases = [CONTEXT_ALIAS, *(f'{CONTEXT_ALIAS}-{n}' for n in numbered)]
    contexts = dict(zip(names, names, strict=True)) | dict(zip(aliases, names, strict=True))
    user = f'{user}@{name}'
    shared = {'certificate-authority-data': encode(authority_pem), 'extensions': extensions(servers, common)}
    document: dict[str, Any] = {
        'apiVersion': 'v1',
        'kind': 'Config',
        'current-context': name,
        'clusters': [{'name': n, 'cluster': {'server': s, **shared}} for n, s in zip(names, urls, strict=True)],
        'contexts': [{'name': n, 'context': {'cluster': c, 'user': user}} for n, c in contexts.items()],
        'users': [
            {
                'name': user,
                'user': {
                    'client-certificate-data': encode(certificate_pem),
                    'client-key-data': encode(key_pem),
                },
            }
        ],
    }
    set_namespaces(document, namespaces or {})
    return goyaml.dump(document, sort_keys=False).encode()


def set_namespaces(document: dict[str, Any], namespaces: Mapping[str, str]) -> None:
    """Give a kubeconfig's contexts the result of `namespaces_in`."""
    for context in document['contexts']:
        if namespaces.get(context['name']):
            context['context']['namespace'] = namespaces[context['name']]


def namespaces_in(path: Path, env: Env) -> dict[str, str]:
    """The namespaces that the user has given to a kubeconfig's contexts. A missing or damaged file has none."""
    try:
        contexts = KubeFiles([path], env).all('contexts')
    except ConfigError:
        return {}
    return {context.name: str(context.body.get('namespace') or '') for context in contexts}
