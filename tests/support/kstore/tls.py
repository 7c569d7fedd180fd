"""The TLS context of a store's client."""

import ssl
from pathlib import Path

from kcore.network.tls import ClientTls
from tests.support.certificates import Authority


def trusting(authority: Authority, pair: tuple[Path, Path] | None) -> ClientTls:
    context = ssl.create_default_context(cafile=authority.file)
    if pair is not None:
        context.load_cert_chain(*pair)
    return lambda: context
