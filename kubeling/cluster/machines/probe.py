"""What one connection tells about a port of another machine: why it fails, its certificate's dates, its clock.

The other side is not authenticated, because a wrong clock is among the causes to find. Only reports use the result.
"""

import asyncio
import contextlib
import errno
import re
import ssl
from dataclasses import dataclass
from datetime import datetime
from email.utils import parsedate_to_datetime

from cryptography import x509

from kcore.env import Env
from kubeling.cluster.machines.members import CONNECT_S
from kubeling.cluster.settings.layout import host_and_port

REQUEST = b'HEAD /healthz HTTP/1.1\r\nHost: kubeling\r\nConnection: close\r\n\r\n'
FAILURES: dict[int | None, str] = {
    errno.ECONNREFUSED: '{} refuses connections',
    errno.EHOSTUNREACH: 'there is no route to {}',
    errno.ENETUNREACH: 'there is no route to {}',
}
UNKNOWN_ISSUER = frozenset({2, 7, 18, 19, 20, 21})
"""OpenSSL's X509_V_ERR codes for a chain that leads to no trusted key. 7 is that of an issuer with a known name."""


@dataclass(frozen=True, slots=True)
class Contact:
    problem: str = ''
    expires: datetime | None = None
    """When the certificate expires; None if no process has answered."""
    clock_offset_s: int | None = None
    """How far the other clock is ahead, if the port speaks HTTP. The header has whole seconds."""


async def is_stranger(address: tuple[str, int], tls: ssl.SSLContext, env: Env) -> bool:
    """Whether a process answers at an address with a certificate from an authority that `tls` does not trust."""
    try:
        async with asyncio.timeout(CONNECT_S):
            transport, _ = await env.net.connect(asyncio.Protocol, *address, tls=tls)
    except OSError as e:
        return isinstance(e, ssl.SSLCertVerificationError) and e.verify_code in UNKNOWN_ISSUER
    transport.abort()
    return False


async def probe(address: tuple[str, int], env: Env) -> Contact:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    reader = asyncio.StreamReader()
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_NONE
    try:
        async with asyncio.timeout(CONNECT_S):
            transport, _ = await env.net.connect(lambda: asyncio.StreamReaderProtocol(reader), *address, tls=tls)
    except OSError as e:
        return Contact(FAILURES.get(e.errno, '{} does not answer').format(host_and_port(address)))
    try:
        secured = transport.get_extra_info('ssl_object')
        offset = None
        certificate = x509.load_der_x509_certificate(secured.getpeercert(binary_form=True))
        with contextlib.suppress(OSError, EOFError, ValueError, asyncio.LimitOverrunError):  # the store hangs up
            transport.write(REQUEST)
            async with asyncio.timeout(CONNECT_S):
                head = await reader.readuntil(b'\r\n\r\n')
            date = re.search(rb'(?i)\ndate: ([^\r]+)', head)
            if date:
                offset = round(parsedate_to_datetime(date[1].decode()).timestamp() + 0.5 - env.clock.wall().timestamp())
    finally:
        transport.abort()
    begins = certificate.not_valid_before_utc
    ends = certificate.not_valid_after_utc
    now = env.clock.wall()
    if begins <= now < ends:
        return Contact('', ends, offset)
    dates = f'its certificate is valid from {begins:%Y-%m-%d} to {ends:%Y-%m-%d}, and today is {now:%Y-%m-%d} here'
    return Contact(f'it runs, but {dates}; check both clocks', ends, offset)
