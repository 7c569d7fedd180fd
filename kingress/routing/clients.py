"""Client certificates: the filter that judges the result of a handshake, and the headers that report it.

Source: kubernetes/ingress-nginx, annotations.md, "Client Certificate Authentication", and nginx.tmpl.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from kingress.routing import paths, variables
from kingress.routing.filters import replace_trusted
from kingress.routing.messages import ClientCertificate, Filter, Request, Response, Verifier, answer

VERIFY_CLIENT_MODES = 'on', 'off', 'optional', 'optional_no_ca'
ANY_CLIENT_MODE = 'any'
"""The mode that admits every client, whatever is wrong with its certificate."""
UNKNOWN_AUTHORITY = frozenset(
    {
        'cert untrusted',
        'depth zero self signed cert',
        'self signed cert in chain',
        'unable to get issuer cert locally',
        'unable to verify leaf signature',
    }
)
"""The errors that `optional_no_ca` tolerates. Source: nginx, ngx_ssl_verify_error_optional."""
_HEADERS = b'ssl-client-verify', b'ssl-client-subject-dn', b'ssl-client-issuer-dn', b'ssl-client-cert'
_ATTRIBUTES = {x509.NameOID.EMAIL_ADDRESS: 'emailAddress', x509.NameOID.SERIAL_NUMBER: 'serialNumber'}


def handshake_result(
    verifier: Verifier, presented: x509.Certificate | None, errors: Sequence[str]
) -> ClientCertificate:
    """The result of a handshake. Raises ValueError."""
    if presented is None:
        return ClientCertificate(verifier)
    pem = paths.encoded(presented.public_bytes(Encoding.PEM), safe='')
    return ClientCertificate(verifier, pem, _name(presented.subject), _name(presented.issuer), tuple(errors))


def _name(name: x509.Name) -> bytes:
    """A distinguished name as in RFC 2253, with all but printable ASCII escaped."""
    return re.sub(rb'[^ -~]', lambda found: b'\\%02X' % ord(found[0]), name.rfc4514_string(_ATTRIBUTES).encode())


@dataclass(frozen=True, slots=True, eq=False)
class ClientCheck:
    """A filter that admits requests by the certificate of their connection."""

    verifier: Verifier
    mode: str
    passes_certificate: bool = False
    subject_matches: Callable[[bytes], object] | None = None
    error_page: variables.Text | None = None

    def __call__(self, request: Request) -> Response | None:
        found = request.certificate
        if found is None or found.verifier != self.verifier:
            if request.tls and self.mode != 'off':
                return answer(421, 'the TLS connection has not verified a client certificate for this host')
            found = ClientCertificate(self.verifier)
        problem = self._problem(found)
        if problem and self.error_page:
            return answer(302, headers=[(b'location', self.error_page(request))])
        if problem:
            return answer(400, problem)
        if self.subject_matches and not self.subject_matches(found.subject):
            return answer(403, 'the subject of the client certificate is not allowed')
        values = _outcome(found), found.subject, found.issuer, found.pem if self.passes_certificate else b''
        replace_trusted(request, [*zip(_HEADERS, values, strict=True)])
        return None

    def only_with_tls(self) -> Filter:
        """This check for a path that plain HTTP must reach. The backend learns that such a client is not verified."""
        plain = ClientCheck(self.verifier, 'off')
        return lambda request: self(request) if request.tls else plain(request)

    def _problem(self, found: ClientCertificate) -> str:
        if not found.pem:
            return 'a client certificate is required' if self.mode == 'on' else ''
        errors = [one for one in found.errors if self.mode != 'optional_no_ca' or one not in UNKNOWN_AUTHORITY]
        return f'the client certificate is invalid ({errors[0]})' if errors and self.mode != ANY_CLIENT_MODE else ''


def _outcome(found: ClientCertificate) -> bytes:
    if found.errors:
        return f'FAILED:{found.errors[0]}'.encode()
    return b'SUCCESS' if found.pem else b'NONE'
