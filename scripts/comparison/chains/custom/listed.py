"""The differences in custom resources that docs/reference/divergences.md lists."""

from __future__ import annotations

from scripts.comparison.chains.admission.listed import ORDER_OF_CAUSES, STRUCTURES_AS_JSON
from scripts.comparison.chains.verdicts import Listed

LISTED = (
    STRUCTURES_AS_JSON,
    ORDER_OF_CAUSES,
    Listed(
        'A custom resource is served, with a warning, although its CRD no longer has the version',
        there='^warnings: ',
        here='is stored',
        has_consequences=True,
    ),
)
