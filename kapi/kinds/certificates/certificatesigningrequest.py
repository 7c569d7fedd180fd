"""CertificateSigningRequest: a request for a certificate, which a person or a controller approves or denies."""

import base64
from collections.abc import Callable
from datetime import datetime
from types import MappingProxyType

from cryptography import x509

from kapi.admission.plugins.certificates import parsed_request
from kapi.kinds.base import PlainStrategy, fill_empty
from kapi.kinds.certificates.rules import check_signer, signer_name
from kapi.kinds.field import Field, unique
from kapi.kinds.printing import AGE, NONE, text
from kapi.kinds.rules import CONDITION_STATES
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path, spec_of, status_of
from kcore.meta.times import format_time, human_duration

MIN_EXPIRATION_S = 600
USAGES = frozenset(
    (
        'signing', 'digital signature', 'content commitment', 'key encipherment', 'key agreement', 'data encipherment',
        'cert sign', 'crl sign', 'encipher only', 'decipher only', 'any', 'server auth', 'client auth', 'code signing',
        'email protection', 's/mime', 'ipsec end system', 'ipsec tunnel', 'ipsec user', 'timestamping', 'ocsp signing',
        'microsoft sgc', 'netscape sgc',
    )
)  # fmt: skip
FINAL = frozenset({'Approved', 'Denied', 'Failed'})


class CertificateSigningRequestStrategy(PlainStrategy):
    """Keeps a request's spec immutable. Admission fills in the requester, and guards approval and denial."""

    name_check = staticmethod(names.path_segment)
    unowned = MappingProxyType(
        {
            '': {'f:spec': {}},
            'status': {'f:status': {'f:conditions': {}}},
            'approval': {'f:status': {'f:certificate': {}}},
        }
    )

    def prepare(self, new: Obj, old: Obj | None) -> None:
        if old is not None:
            new['spec'] = spec_of(old)

    def stamp_status(self, new: Obj, old: Obj, now: Callable[[], datetime]) -> None:
        before = {(c.get('type'), c.get('status')): c for c in status_of(old).get('conditions') or ()}
        for condition in status_of(new).get('conditions') or ():
            since = before.get((condition.get('type'), condition.get('status')), {}).get('lastTransitionTime')
            fill_empty(condition, lastUpdateTime=format_time(now()), lastTransitionTime=since or format_time(now()))

    def check_create(self, obj: Field) -> None:
        spec = obj['spec']
        if parsed_request(spec_of(obj.value)) is None:
            spec['request'].holding('').invalid('PEM block type must be CERTIFICATE REQUEST, properly signed')
        check_signer(spec['signerName'], _signer)
        spec['usages'].require()
        unique(spec['usages'])
        for usage in spec['usages']:
            usage.one_of(*sorted(USAGES))
        why = f'may not specify a duration less than {MIN_EXPIRATION_S} seconds (10 minutes)'
        spec['expirationSeconds'].at_least(MIN_EXPIRATION_S, why)

    def check_status(self, status: Field) -> None:
        _conditions(status['conditions'])
        certificate = status['certificate']
        if certificate.old and certificate.changed:
            certificate.forbidden('updates may not modify existing certificate content')
        elif certificate and not _only_certificates(base64.b64decode(certificate.text)):
            certificate.holding('<certificate data>').invalid(
                'must contain at least one CERTIFICATE PEM block, and no other blocks'
            )


def _conditions(conditions: Field) -> None:
    """Validate the conditions: a final one must be true and stay, and Approved and Denied exclude each other."""
    unique(condition['type'] for condition in conditions)
    seen = set()
    for condition in conditions:
        kind = condition['type']
        kind.require()
        condition['status'].choice(*(('True',) if kind.value in FINAL else CONDITION_STATES))
        seen.add(kind.value)
        if kind.value in {'Approved', 'Denied'} and seen >= {'Approved', 'Denied'}:
            at_list = conditions.gates.is_enabled(ungated.APPROVAL_ERROR_AT_LIST)
            where = conditions.holding(kind.value) if at_list else kind
            where.invalid('Approved and Denied conditions are mutually exclusive')
    for stored in conditions.old or ():
        if stored.get('type') in FINAL and stored['type'] not in seen:
            conditions.forbidden(f'updates may not remove a condition of type "{stored["type"]}"')


def _signer(name: str) -> names.Complaints:
    if name == 'kubernetes.io/legacy-unknown':
        return ('the legacy signerName is not allowed via this API version',)
    return signer_name(name)


def _only_certificates(pem: bytes) -> bool:
    try:
        return len(x509.load_pem_x509_certificates(pem)) == pem.count(b'-----BEGIN ')
    except ValueError, x509.InvalidVersion:
        return False


def _condition(obj: Obj, _now: datetime) -> str:
    kinds = [c.get('type') for c in get_path(obj, 'status.conditions') or ()]
    found = [next((word for word in ('Denied', 'Approved') if word in kinds), 'Pending')]
    if 'Failed' in kinds:
        found.append('Failed')
    if get_path(obj, 'status.certificate'):
        found.append('Issued')
    return ','.join(found)


def _duration(obj: Obj, _now: datetime) -> str:
    seconds = get_path(obj, 'spec.expirationSeconds')
    return NONE if seconds is None else human_duration(seconds)


KIND = Kind(
    resource=Resource('certificates.k8s.io', 'v1', 'certificatesigningrequests', 'CertificateSigningRequest', False),
    strategy=CertificateSigningRequestStrategy(),
    short=('csr',),
    subresources=(StatusSubresource(),),
    columns=(
        AGE,
        PrinterColumn('SignerName', text('spec.signerName', NONE), description='Who is to sign.'),
        PrinterColumn('Requestor', text('spec.username'), description='Who asked.'),
        PrinterColumn('RequestedDuration', _duration, description='How long it should be valid.'),
        PrinterColumn('Condition', _condition, description='Pending, Approved, Denied, Issued.'),
    ),
    selectable={'spec.signerName': 'spec.signerName'},
)
