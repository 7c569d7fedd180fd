"""PodCertificateRequest: a node asks a signer for the certificate of a pod.

Source: pkg/apis/certificates/validation/validation.go.
"""

import base64
from collections.abc import Iterator
from datetime import datetime, timedelta
from email.utils import parseaddr

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from kapi.kinds.base import PlainStrategy, ensure_spec, put_defaults
from kapi.kinds.certificates import rules
from kapi.kinds.field import Field
from kapi.kinds.printing import labels_at, text
from kapi.kinds.rules import check_conditions
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS
from kcore.contracts.certificates import OUTCOME_CONDITIONS, POD_CERTIFICATE_REQUESTS, answer_of
from kcore.meta import names
from kcore.meta.objects import Obj
from kcore.meta.times import parse_time
from kcore.network import pem

UID_BYTES_MAX = 128
"""The size limit of a uid. A larger one gets 422."""
REQUEST_BYTES_MAX = 10 * 1024
"""The size limit of the stub certificate request. A larger one gets 422."""
CHAIN_BYTES_MAX = 100 * 1024
"""The size limit of the issued certificate chain. A larger one gets 422."""
REFRESH_MARGIN = timedelta(minutes=10)
_TIMES = ('notBefore', 'notAfter', 'beginRefreshAt')


class PodCertificateRequestStrategy(PlainStrategy):
    """Validates PodCertificateRequests.

    Admission checks the right to sign, and that the certificate's validity begins now.
    """

    unconditional_update = False
    status_keeps = RESET_FOR_STATUS

    def default(self, obj: Obj) -> None:
        put_defaults(ensure_spec(obj), maxExpirationSeconds=rules.LIFETIME_S)

    def check_create(self, obj: Field) -> None:
        spec = obj['spec']
        rules.check_signer(spec['signerName'])
        rules.check_user_annotations(spec['unverifiedUserAnnotations'])
        for what in ('pod', 'serviceAccount', 'node'):
            spec[f'{what}Name'].matches(names.dns_subdomain)
            if not spec[f'{what}UID']:
                spec[f'{what}UID'].invalid('must not be empty')
            spec[f'{what}UID'].max_bytes(UID_BYTES_MAX)
        low = rules.LIFETIME_S_MIN
        high = rules.lifetime_s_max(spec['signerName'].text)
        spec['maxExpirationSeconds'].between(low, high, f'must be in the range [{low}, {high}]')
        stub = spec['stubPKCS10Request']
        der = base64.b64decode(stub.text)
        if len(der) > REQUEST_BYTES_MAX:
            stub.too_long(REQUEST_BYTES_MAX)
        elif stub.require():
            fault = _stub_fault(der)
            if fault:
                stub.wrong(fault)

    def check_update(self, obj: Field) -> None:
        obj.immutable('spec')

    def check_status(self, status: Field) -> None:
        _check_answers(status['conditions'])
        if status.reported or not status.changed:
            return
        answer = answer_of(status.parent.value).get('type')
        if answer_of(status.parent.old):
            status.wrong('immutable after PodCertificateRequest is issued, denied, or failed')
        elif answer == 'Issued':
            _check_issued(status, status.parent['spec'])
        elif answer is None:
            status.wrong('status is immutable unless transitioning to "Issued", "Denied", or "Failed"')
        elif status.filled('certificateChain', *_TIMES):
            status.wrong('non-condition status fields must be empty when denying or failing the PodCertificateRequest')


def _stub_fault(der: bytes) -> str:
    try:
        request = x509.load_der_x509_csr(der)
        match request.public_key():
            case ec.EllipticCurvePublicKey(curve=ec.SECP256R1() | ec.SECP384R1() | ec.SECP521R1()):
                pass
            case rsa.RSAPublicKey(key_size=3072 | 4096) | ed25519.Ed25519PublicKey():
                pass
            case ec.EllipticCurvePublicKey():
                return 'elliptic public keys must use curve P256, P384, or P521'
            case rsa.RSAPublicKey():
                return 'RSA keys must have modulus size 3072 or 4096'
            case _:
                return 'unknown public key type; supported types are Ed25519, ECDSA, and RSA'
        return '' if request.is_signature_valid else 'invalid signature'
    except rules.UNPARSABLE:
        return 'must be a valid PKCS#10 CSR'


def _check_answers(conditions: Field) -> None:
    answers = 0
    for condition in conditions:
        shown = conditions.named(f'conditions.[{condition.key}]').holding(condition.value)
        shown['type'].exactly(*OUTCOME_CONDITIONS)
        if shown.get('type') in OUTCOME_CONDITIONS:
            answers = answers + 1
            if answers > 1:
                shown['type'].invalid('There may be at most one condition with type "Issued", "Denied", or "Failed"')
            shown['status'].exactly('True')
    check_conditions(conditions)


def _check_issued(status: Field, spec: Field) -> None:
    chain = status['certificateChain']
    chain.max_bytes(CHAIN_BYTES_MAX)
    if status.reported:
        return
    blocks = list(pem.blocks(chain.text))
    leaf, *others = [rules.parsed_certificate(block.data) for block in blocks] or [None]
    if not blocks:
        chain.invalid('issued certificate chain must contain at least one certificate')
    elif any(block.type != pem.CERTIFICATE for block in blocks):
        chain.wrong('issued certificate chain must consist entirely of CERTIFICATE PEM blocks')  # it may hold a key
    elif leaf is None or None in others:
        chain.invalid(f'{"intermediate" if leaf else "leaf"} certificate does not parse as valid X.509')
    elif not _has_requested_key(leaf, spec['stubPKCS10Request'].text):
        chain.invalid('leaf certificate was not issued to the requested public key')
    else:
        for name, fault in _name_faults(leaf):
            chain.holding(name).invalid(f'leaf certificate{fault}')
        _check_times(status, leaf, spec['maxExpirationSeconds'].number)


def _has_requested_key(leaf: x509.Certificate, stub: str) -> bool:
    try:
        return leaf.public_key() == x509.load_der_x509_csr(base64.b64decode(stub)).public_key()
    except rules.UNPARSABLE:
        return False


def _name_faults(leaf: x509.Certificate) -> Iterator[tuple[str, str]]:
    for alternatives in (e.value for e in leaf.extensions if isinstance(e.value, x509.SubjectAlternativeName)):
        for name in alternatives.get_values_for_type(x509.DNSName):
            if not name:
                yield name, ' should not contain empty DNSName'
            if '..' in name:
                yield name, "'s DNSName should not contain '..'"
            if name != name.strip('.'):
                yield name, "'s DNSName should not start or end with '.'"
        for address in alternatives.get_values_for_type(x509.RFC822Name):
            if not all(parseaddr(address)[1].partition('@')):
                yield address, ' should not contain invalid EmailAddress'


def _check_times(status: Field, leaf: x509.Certificate, lifetime_s_max: int) -> None:
    for key in _TIMES[:2]:
        status[key].require('must be present and consistent with the issued certificate')
    status['beginRefreshAt'].require('must be present and in the range [notbefore+10min, notafter-10min]')
    if status.reported:
        return
    start, end, refresh = (parse_time(status[key].text) for key in _TIMES)
    lifetime_s = int((end - start).total_seconds())
    lifetime = status['certificateChain'].holding(lifetime_s * 10**9)
    if start != leaf.not_valid_before_utc:
        status['notBefore'].invalid('must be set to the NotBefore time encoded in the leaf certificate')
    elif end != leaf.not_valid_after_utc:
        status['notAfter'].invalid('must be set to the NotAfter time encoded in the leaf certificate')
    elif lifetime_s < rules.LIFETIME_S_MIN:
        lifetime.invalid('leaf certificate lifetime must be >= 1 hour')
    elif lifetime_s > lifetime_s_max:
        lifetime.invalid(f'leaf certificate lifetime must be <= spec.maxExpirationSeconds ({lifetime_s_max})')
    elif refresh - start < REFRESH_MARGIN:
        status['beginRefreshAt'].invalid('must be at least 10 minutes after status.notBefore')
    elif end - refresh < REFRESH_MARGIN:
        status['beginRefreshAt'].invalid('must be at least 10 minutes before status.notAfter')


def _state(obj: Obj, _now: datetime) -> str:
    return str(answer_of(obj).get('type', 'Pending'))


KIND = Kind(
    resource=POD_CERTIFICATE_REQUESTS,
    strategy=PodCertificateRequestStrategy(),
    gate='PodCertificateRequest',
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('PodName', text('spec.podName'), description='The pod that gets the certificate.'),
        PrinterColumn('ServiceAccountName', text('spec.serviceAccountName'), description='The account of the pod.'),
        PrinterColumn('NodeName', text('spec.nodeName'), description='The node of the pod.'),
        PrinterColumn('SignerName', text('spec.signerName'), description='Who is to sign.'),
        PrinterColumn('State', _state, description='Pending, Issued, Denied or Failed.'),
        PrinterColumn(
            'UnverifiedUserAnnotations',
            labels_at('spec.unverifiedUserAnnotations'),
            priority=1,
            description='What the author of the pod tells the signer.',
        ),
    ),
    selectable={field: field for field in ('spec.signerName', 'spec.podName', 'spec.nodeName')},
)
