"""What a component or a person is certified as, and the kubeconfig that carries the certificate.

`pki.py` makes the certificates. This module does without `cryptography`, so a supervisor can import it.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from kclient.servers import extensions
from kcore import goyaml

RENEW_BEFORE_DAYS = 30
"""A leaf is renewed this many days before it expires, and an authority when a new leaf might outlast it."""
ALIAS = 'kubeling'
"""Context of the first API server in every kubeconfig; the second one's is `kubeling-2`."""


@dataclass(frozen=True, slots=True)
class Leaf:
    """One key pair to have: file name, user, groups, and the names and addresses that it serves under."""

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
    name: str = ALIAS,
) -> bytes:
    """A kubeconfig with everything inline; the server that answers is found among all of the cluster.

    name:  of the cluster. The context for its first server has it, too, those for the others are `<name>.2`, …

    The contexts `kubeling`, `kubeling-2`, … stand for the same: short names, good as long as no other file is merged.
    """

    def encode(pem: bytes) -> str:
        return base64.b64encode(pem).decode()

    numbers = range(2, len(servers) + 1)
    names = [name, *(f'{name}.{n}' for n in numbers)]
    aliases = [ALIAS, *(f'{ALIAS}-{n}' for n in numbers)]
    contexts = dict(zip(names, names, strict=True)) | dict(zip(aliases, names, strict=True))
    user = f'{user}@{name}'
    shared = {'certificate-authority-data': encode(authority_pem), 'extensions': extensions(servers)}
    document: dict[str, Any] = {
        'apiVersion': 'v1',
        'kind': 'Config',
        'current-context': name,
        'clusters': [{'name': n, 'cluster': {'server': s, **shared}} for n, s in zip(names, servers, strict=True)],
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
    return goyaml.dump(document, sort_keys=False).encode()
