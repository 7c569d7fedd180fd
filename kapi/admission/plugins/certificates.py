"""CertificateSigningRequests: the server records the requester; approving and signing need a right on the signer.

Source: plugin/pkg/admission/certificates/{approval,signing,subjectrestriction}, pkg/registry/certificates.
"""

import base64
import binascii

from cryptography import x509
from cryptography.x509.oid import NameOID

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.authn.user import MASTERS_GROUP, User
from kapi.authz.union import AccessRequest, Authorizers
from kapi.errors import InvalidObject
from kapi.registry.broken import forbidden
from kcore.meta.objects import Obj, spec_of, status_of

GROUP = 'certificates.k8s.io'
PLURAL = 'certificatesigningrequests'
API_CLIENT_SIGNER = 'kubernetes.io/kube-apiserver-client'


class CertificateRequests(Plugin):
    name = 'CertificateRequests'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({(GROUP, PLURAL)})
    mutates_last = True

    async def mutate(self, a: Attributes) -> None:
        if a.obj is None or not a.is_last_pass:
            return
        if a.old is None:
            spec = a.obj.setdefault('spec', {})
            for field in ('username', 'uid', 'groups', 'extra'):
                spec.pop(field, None)
            spec |= a.user.info()
        elif a.subresource == 'approval':  # the right to approve does not include the right to set a certificate
            status = {key: value for key, value in status_of(a.old).items() if key != 'conditions'}
            conditions = status_of(a.obj).get('conditions')
            a.obj['status'] = {**status, 'conditions': conditions} if conditions else status
        else:
            conditions = status_of(a.obj).get('conditions')
            if conditions:
                decided = _decisions(a.old)
                conditions[:] = (decided.get(condition.get('type'), condition) for condition in conditions)

    async def validate(self, a: Attributes) -> None:
        if a.subresource == 'status':
            added = sorted(_decisions(a.obj or {}).keys() - _decisions(a.old or {}))
            if added:
                errors = [
                    forbidden('status.conditions', f'updates may not add a condition of type "{k}"') for k in added
                ]
                raise InvalidObject('CertificateSigningRequest', GROUP, a.name, errors)


def _decisions(request: Obj) -> dict[str, Obj]:
    """The Approved and Denied conditions, which only the subresource `approval` may write."""
    return {c['type']: c for c in status_of(request).get('conditions') or () if c.get('type') in {'Approved', 'Denied'}}


async def may_for_signer(authz: Authorizers, user: User, verb: str, signer: str) -> bool:
    """Whether the user may `verb` the resource `signers`, under the signer's name or `domain/*`."""
    for name in (signer, f'{signer.partition("/")[0]}/*'):
        if (await authz.decide(AccessRequest(user, verb, GROUP, '*', 'signers', '', '', name))).verdict == 'allow':
            return True
    return False


class _SignerPermission(Plugin):
    operations: frozenset[Operation] = frozenset({'UPDATE'})
    resources = frozenset({(GROUP, PLURAL)})

    def __init__(self, authz: Authorizers) -> None:
        self._authz = authz

    async def _need(self, a: Attributes, verb: str) -> None:
        signer = str(spec_of(a.old or {}).get('signerName') or '')
        if not await may_for_signer(self._authz, a.user, verb, signer):
            raise a.forbidden(f'user not permitted to {verb} requests with signerName "{signer}"')


class CertificateApproval(_SignerPermission):
    name = 'CertificateApproval'
    subresources = frozenset({'approval'})

    async def validate(self, a: Attributes) -> None:
        await self._need(a, 'approve')


class CertificateSigning(_SignerPermission):
    name = 'CertificateSigning'
    subresources = frozenset({'status'})

    async def validate(self, a: Attributes) -> None:
        old = status_of(a.old or {})
        new = status_of(a.obj or {})
        if any(old.get(key) != new.get(key) for key in ('certificate', 'conditions')):
            await self._need(a, 'sign')


class CertificateSubjectRestriction(Plugin):
    name = 'CertificateSubjectRestriction'
    operations: frozenset[Operation] = frozenset({'CREATE'})
    resources = frozenset({(GROUP, PLURAL)})

    async def validate(self, a: Attributes) -> None:
        spec = spec_of(a.obj or {})
        request = parsed_request(spec) if spec.get('signerName') == API_CLIENT_SIGNER else None
        groups = request.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME) if request else ()
        if any(group.value == MASTERS_GROUP for group in groups):
            why = f'use of {API_CLIENT_SIGNER} signer with {MASTERS_GROUP} group is not allowed'
            raise a.forbidden(why)


def parsed_request(spec: Obj) -> x509.CertificateSigningRequest | None:
    try:
        request = x509.load_pem_x509_csr(base64.b64decode(spec.get('request') or '', validate=True))
    except ValueError, binascii.Error:
        return None
    return request if request.is_signature_valid else None
