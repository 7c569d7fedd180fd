"""TLS toward backends. As in ingress-nginx, a certificate is verified only if a policy asks for it."""

import asyncio
import ssl
from collections.abc import Iterable

from kcore.caches import FILE_BYTES_MAX, sized_cache
from kcore.network.pem_files import as_file
from kcore.network.system_authorities import trust_system
from kingress.routing.table import AltName, BackendProtocol, host_patterns


@sized_cache(256, FILE_BYTES_MAX)
def client_context(wire: BackendProtocol) -> ssl.SSLContext:
    """The TLS context for backends with this protocol. Raises SSLError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust = wire.trust if wire.trust and wire.trust.verifies else None
    context.check_hostname = trust is not None and not trust.names
    context.hostname_checks_common_name = False
    if trust is None:
        context.verify_mode = ssl.CERT_NONE
    elif trust.authorities:
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.load_verify_locations(cadata=trust.authorities.decode())
    else:
        trust_system(context)
    if wire.identity:
        with as_file(wire.identity) as path:
            context.load_cert_chain(path, password='')
    if wire.http:
        context.set_alpn_protocols(['h2' if wire.http2 else 'http/1.1'])
    return context


def check_names(transport: asyncio.Transport, wanted: Iterable[AltName]) -> None:
    """Abort a connection and raise SSLError, unless its certificate has one of these names."""
    presented = (transport.get_extra_info('peercert') or {}).get('subjectAltName', ())
    if not any(_covers(one, other) or _covers(other, one) for one in wanted for other in presented):
        transport.abort()
        raise ssl.SSLCertVerificationError('no subject alternative name matches')


def _covers(wide: AltName, narrow: AltName) -> bool:
    if wide[0] == narrow[0] == 'DNS':
        return wide[1].lower().encode() in filter(None, host_patterns(narrow[1].lower().encode(), deep=False))
    return wide == narrow
