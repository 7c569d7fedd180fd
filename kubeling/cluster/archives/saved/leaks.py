"""Searches whole objects for the cluster's keys and certificates, also through base64 and gzip, as Helm uses them."""

import base64
import re
import zlib
from collections.abc import Iterator
from dataclasses import dataclass

import orjson

from kcore.env import Env
from kcore.env.disk import read_text
from kcore.meta.objects import Obj
from kubeling.cluster.archives.saved.credentials import Earlier, certificates, only_serves
from kubeling.cluster.plan import SECRET_KEYS
from kubeling.cluster.settings.layout import Layout

AUTHORITIES = {'ca': 'this cluster', 'front-proxy-ca': "this cluster's front proxy", 'store-ca': "this cluster's store"}
"""For each certificate authority, the words for what its certificates give access to."""
DECODED_BYTES_MAX = 64 << 20
DEPTH_MAX = 12
"""The limits on decoding one object: its decoded size, and the depth of nested encodings."""
_SAMPLE = re.compile(rb'[A-Za-z0-9+/=]{43,}')
_LAST_LINE = re.compile(rb'\S+\s+-----END')
"""The last line of a key in PEM. It is of the public half, which a certificate has too."""
_BASE64 = re.compile(rb'(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{40}[A-Za-z0-9+/\r\n]*')
_GZIP = b'\x1f\x8b\x08'


@dataclass(slots=True)
class Found:
    key: str = ''
    """The file of a cluster key that was found in the object; empty if none was."""
    opens: str = ''
    """What a client certificate in the object gives access to; empty if none was found."""
    is_partial: bool = False
    """Whether a limit has ended the search."""


class Search:
    """Searches objects for the cluster's private keys and client certificates.

    Users give keys to an operator, such as cert-manager, or to a monitor of the store.
    """

    def __init__(self, layout: Layout, env: Env) -> None:
        self._samples: dict[bytes, str] = {}
        names = env.disk.listdir(layout.pki)
        for name in names:
            if name.endswith('.key') or name == SECRET_KEYS:
                private = _LAST_LINE.sub(b'', env.disk.read(layout.pki / name))
                self._samples |= dict.fromkeys(_SAMPLE.findall(private), f'pki/{name}')
        self._authorities = {
            name: Earlier(read_text(env.disk, layout.pki / f'{name}.crt'))
            for name in AUTHORITIES
            if f'{name}.crt' in names
        }

    def within(self, obj: Obj) -> Found:
        found = Found()
        waiting = [(orjson.dumps(obj), 0)]
        left = DECODED_BYTES_MAX
        while waiting and not found.key:
            text, depth = waiting.pop()
            if depth:
                self._look_at(text, found)
            for inner in _decoded(text, left):
                left -= len(inner)
                if left <= 0 or depth == DEPTH_MAX:
                    found.is_partial = True
                    break
                waiting.append((inner, depth + 1))
        return found

    def _look_at(self, text: bytes, found: Found) -> None:
        found.key = next((file for sample, file in self._samples.items() if sample in text), '')
        for certificate in certificates(text):
            for name, authority in self._authorities.items():
                if authority.has_issued(certificate) and not (name == 'ca' and only_serves(certificate)):
                    found.opens = AUTHORITIES[name]


def _decoded(text: bytes, bytes_max: int) -> Iterator[bytes]:
    """What is directly inside a text: the content of gzip, the long strings of JSON, or what its base64 stands for."""
    if text.startswith(_GZIP):
        try:
            yield zlib.decompressobj(wbits=31).decompress(text, max(bytes_max, 1))
        except zlib.error:  # it only begins like gzip
            return
    elif _SAMPLE.search(text):
        try:
            strings = list(_strings(orjson.loads(text)))
        except orjson.JSONDecodeError:
            for run in _BASE64.findall(text):
                letters = b''.join(run.split())
                yield base64.b64decode(letters[: len(letters) - (len(letters) % 4 == 1)] + b'==')
        else:
            yield from filter(_SAMPLE.search, strings)


def _strings(document: object) -> Iterator[bytes]:
    waiting = [document]
    while waiting:
        value = waiting.pop()
        if isinstance(value, str):
            yield value.encode()
        elif isinstance(value, dict):
            waiting += value.values()
        elif isinstance(value, list):
            waiting += value
