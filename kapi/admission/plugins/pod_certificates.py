"""Trust bundles and pod certificates: who may attest and sign, and what a node may ask for.

Source: plugin/pkg/admission/{certificates/ctbattest,noderestriction}, pkg/registry/certificates/podcertificaterequest.
"""

from datetime import timedelta

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.admission.plugins.certificates import may_for_signer
from kapi.admission.plugins.rbac_escalation import collected_only
from kapi.authz.union import AccessRequest, Authorizers
from kapi.errors import InternalError, InvalidObject
from kapi.registry.broken import forbidden, invalid
from kapi.storage.cache import Cache
from kcore.contracts.certificates import (
    CERTIFICATES_GROUP,
    POD_CERTIFICATE_REQUESTS,
    TRUST_BUNDLES,
    certificate_projections,
)
from kcore.env import Env
from kcore.meta.objects import Obj, annotations_of, spec_of, status_of, uid_of
from kcore.meta.times import parse_time

SKEW = timedelta(minutes=5)
SIGNER_VERB = 'request-serviceaccounts-podcertificate-signer'


class ClusterTrustBundleAttest(Plugin):
    name = 'ClusterTrustBundleAttest'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({(CERTIFICATES_GROUP, TRUST_BUNDLES.plural)})

    def __init__(self, authz: Authorizers) -> None:
        self._authz = authz

    async def validate(self, a: Attributes) -> None:
        assert a.obj is not None
        signer = spec_of(a.obj).get('signerName')
        if not signer or (a.old is not None and collected_only(a.obj, a.old)):
            return
        if not await may_for_signer(self._authz, a.user, 'attest', signer):
            raise a.forbidden(f'user not permitted to attest for signerName "{signer}"')


class PodCertificateSigning(Plugin):
    """Validates the parts of a PodCertificateRequest's status that depend on the time or on permissions."""

    name = 'PodCertificateSigning'
    operations: frozenset[Operation] = frozenset({'UPDATE'})
    resources = frozenset({(CERTIFICATES_GROUP, POD_CERTIFICATE_REQUESTS.plural)})
    subresources = frozenset({'status'})

    def __init__(self, authz: Authorizers, env: Env) -> None:
        self._authz = authz
        self._clock = env.clock

    async def validate(self, a: Attributes) -> None:
        status = status_of(a.obj or {})
        signer = spec_of(a.obj or {})['signerName']
        if status == status_of(a.old or {}):
            return
        start = status.get('notBefore')
        if start and abs(parse_time(start) - self._clock.wall()) >= SKEW:
            error = invalid(
                'status.notBefore', start, "must be set to within 5 minutes of kube-apiserver's current time"
            )
        elif not await may_for_signer(self._authz, a.user, 'sign', signer):
            error = forbidden(
                'spec.signerName', f'User "{a.user.name}" is not permitted to "sign" for signer "{signer}"'
            )
        else:
            return
        raise InvalidObject(POD_CERTIFICATE_REQUESTS.kind, CERTIFICATES_GROUP, a.name, [error])


async def check_node_request(a: Attributes, node: str, cache: Cache, authz: Authorizers) -> None:
    """NodeRestriction: a node only creates requests, for its own pods, and as their volumes say.

    Signers rely on this, and do not look the pod up. Raises Forbidden, or InternalError where a retry may succeed.
    """
    if a.operation != 'CREATE':
        raise a.forbidden(f'unexpected operation {a.operation}')
    spec = spec_of(a.obj or {})
    if spec['nodeName'] != node:
        raise a.forbidden(f'spec.nodeName is "{spec["nodeName"]}", which is not the requesting node "{node}"')
    await cache.fresh()
    _named(cache, spec, 'node', 'nodes')
    pod = _named(cache, spec, 'pod', f'pods/{a.namespace}')
    title = f'pod "{a.namespace}/{spec["podName"]}"'
    account = spec['serviceAccountName']
    signer = spec['signerName']
    if spec_of(pod).get('nodeName') != node:
        raise a.forbidden(f'{title} is not running on node "{node}" named in the PodCertificateRequest')
    if 'kubernetes.io/config.mirror' in annotations_of(pod):
        raise a.forbidden(f'{title} is a mirror pod')
    if spec_of(pod).get('serviceAccountName') != account:
        raise a.forbidden(f'{title} does not run as the service account "{account}"')
    _named(cache, spec, 'serviceAccount', f'serviceaccounts/{a.namespace}')
    if all(source['signerName'] != signer for _, source in certificate_projections(spec_of(pod))):
        question = AccessRequest(
            a.user, SIGNER_VERB, CERTIFICATES_GROUP, 'v1', signer.replace('/', ':'), '', a.namespace, account
        )
        if (await authz.decide(question)).verdict != 'allow':
            raise a.forbidden(f'{title} does not mount a podCertificate projected volume for signer "{signer}"')


def _named(cache: Cache, spec: Obj, what: str, folder: str) -> Obj:
    """The cached object that a PodCertificateRequest names by name and uid. Raises InternalError if there is none."""
    name = spec[f'{what}Name']
    uid = spec[f'{what}UID']
    entry = cache.peek(f'/registry/{folder}/{name}')
    if entry is None or uid_of(entry.obj) != uid:
        raise InternalError(f'the {what} "{name}" with the UID "{uid}" in the PodCertificateRequest does not exist')
    return entry.obj
