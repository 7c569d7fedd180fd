"""Rules for the projected sources `clusterTrustBundle` and `podCertificate`.

Each check returns the paths of the source's files. Source: pkg/apis/core/validation/validation.go.
"""

from kapi.kinds import formats
from kapi.kinds.certificates import rules
from kapi.kinds.field import Field
from kapi.kinds.rules import check_selector
from kcore.contracts.certificates import KEY_TYPES


def check_trust_bundle(source: Field) -> list[str]:
    name = source['name']
    signer = source['signerName']
    selector = source['labelSelector']
    if name.given and signer.given:
        source.invalid('only one of name and signerName may be used')
    elif name.given:
        name.require('must be a valid object name')
        for complaint in rules.bundle_name(name.text.rpartition(':')[0].replace(':', '/'), name.text):
            name.invalid(f'not a valid clustertrustbundlename: {complaint}')
        if selector.given:
            selector.invalid('labelSelector must be unset if name is specified')
    elif signer.given:
        rules.check_signer(signer)
        check_selector(selector)
    else:
        source.required('either name or signerName must be specified')
    source.has_name('path', formats.volume_path)
    return [source['path'].text]


def check_pod_certificate(source: Field) -> list[str]:
    rules.check_signer(source['signerName'])
    rules.check_user_annotations(source['userAnnotations'])
    source['keyType'].exactly(*KEY_TYPES)
    low = rules.LIFETIME_S_MIN
    high = rules.lifetime_s_max(source['signerName'].text)
    source['maxExpirationSeconds'].at_least(low, f'if provided, maxExpirationSeconds must be >= {low}')
    source['maxExpirationSeconds'].at_most(high, f'if provided, maxExpirationSeconds must be <= {high}')
    paths = source.filled('credentialBundlePath', 'keyPath', 'certificateChainPath')
    for path in paths:
        path.matches(formats.volume_path)
    if not paths:
        source.required('specify at least one of credentialBundlePath, keyPath, and certificateChainPath')
    return [path.text for path in paths]


CHECKS = {'clusterTrustBundle': check_trust_bundle, 'podCertificate': check_pod_certificate}
