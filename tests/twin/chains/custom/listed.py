"""The differences in custom resources that docs/reference/divergences.md lists."""

from tests.twin.chains.admission.listed import ORDER_OF_CAUSES, STRUCTURES_AS_JSON
from tests.twin.chains.verdicts import ONLY_WE_ALLOW, Consequence, Listed

_UNKNOWN_CA = r'^response\.body\.message: ".*conversion webhook for .* failed to verify certificate: '
_ONLY_UPSTREAM_FAILS = (
    ONLY_WE_ALLOW,
    Consequence(r'^response\.code: 500'),
    Consequence(r'^response\.body\.'),
    Consequence(r'^written: <absent>$'),
    Consequence(r'^converted: \[\]$'),
)
"""Upstream cannot convert the object. If it responds with another code than 500, ours must be the same."""
LISTED = (
    STRUCTURES_AS_JSON,
    ORDER_OF_CAUSES,
    Listed('The error for a failed call of a conversion webhook', there=_UNKNOWN_CA, here=_UNKNOWN_CA),
    Listed(
        'A custom resource is served, with a warning, although its CRD no longer has the version',
        there='^warnings: ',
        here='is stored',
        consequences=_ONLY_UPSTREAM_FAILS,
    ),
    Listed(
        'An apply works, with a warning, although `managedFields` name a version',
        there='^warnings: ',
        here='the field manager .* no longer has',
        consequences=_ONLY_UPSTREAM_FAILS,
    ),
    Listed(
        'An invalid strategic merge patch',
        there=r'^response\S*\.(code: 500|reason: <absent>)$',
        here=r'(400|"BadRequest")$',
        given=r'\A\S+ (apply|force) ',
    ),
)
