"""Recognises by their content the files in which kctl writes keys or Secrets, so that a build can warn of them."""

import posixpath
import re
from collections.abc import Iterator, Mapping

HEAD_BYTES = 1 << 18
"""The number of bytes at the start of each file that are searched for keys."""
NAMED_MAX = 10
DATA_DIRECTORY = "a cluster's data directory"
_KEY = "a private key, such as those in a cluster's pki"
_BEGINNINGS = {
    rb'kubeling saved cluster \d': 'a saved cluster',
    rb'kubeling-sealed-\d': 'a backup of a cluster',
    rb'.{4,8}kstore-snapshot': "a snapshot of a cluster's store",
    rb'kWA[2L].*\0': "a log of a cluster's store",
    rb'.{16}\xed\xda\x0c\xed': 'a bbolt database, such as a snapshot of etcd',
    rb'-----BEGIN PRIVATE KEY-----\r?\nMIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEH': _KEY,  # P-256 in PKCS #8
    rb'-----BEGIN EC PRIVATE KEY-----\r?\nMHcCAQEEI': _KEY,  # P-256 in SEC 1
    rb'key-\d+ [A-Za-z0-9+/]{43}=': "the keys that encrypt a cluster's Secrets",
}
_BEGINNING = re.compile(b'|'.join(b'(%b)' % pattern for pattern in _BEGINNINGS), re.DOTALL)
_TEXTS = (
    (b'current-context', rb'(?:client-key-data|token)"?: *"?[\w+/.-]{22}', 'a kubeconfig with a key or a token'),
    (b'resourceVersion', rb'kind"?: *"?Secret"?,?\r?\n', 'a copy of Secrets from a cluster'),
    (b'"port_base"', rb'"stores": *\d', DATA_DIRECTORY),
)
"""The signs of text files with secrets: a word that is quick to find, a pattern, and the file's description."""


def recognise(path: str, head: bytes) -> str:
    """Describe a file that begins with `head`, if it is known to hold keys or Secrets; otherwise return nothing."""
    found = _BEGINNING.match(head)
    if found:
        assert found.lastindex is not None
        return list(_BEGINNINGS.values())[found.lastindex - 1]
    for word, pattern, kind in _TEXTS:
        if word in head and re.search(pattern, head):
            is_stray = kind == DATA_DIRECTORY and posixpath.basename(path) != 'cluster.json'
            return '' if is_stray else kind
    return ''


def warnings(kinds: Mapping[str, str]) -> Iterator[str]:
    """The warnings for recognised files, which are given by their paths. A data directory stands for all in it."""
    directories = [posixpath.dirname(path) for path, kind in kinds.items() if kind == DATA_DIRECTORY]
    inside = tuple(posixpath.join(directory, '') for directory in directories)
    named = [(directory or '.', DATA_DIRECTORY) for directory in directories]
    named += [(path, kind) for path, kind in kinds.items() if not path.startswith(inside)]
    for path, kind in named[:NAMED_MAX]:
        yield f'{path} is {kind}, and the build reads it. Name it in .dockerignore to keep it out of the image.'
    if len(named) > NAMED_MAX:
        yield f'the build reads {len(named) - NAMED_MAX} more such files.'
