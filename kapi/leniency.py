"""The cases in which the API server accepts a request that Kubernetes refuses.

The code that lets one pass adds a `Leniency` to the request's warnings. If the request succeeds,
`kapi.server.leniencies` records it as the gap `api-requests`.
"""

from enum import StrEnum
from typing import Self


class LenientCase(StrEnum):
    """A value is the sentence in the summary of a run."""

    EARLY_KIND = 'This release of Kubernetes does not serve the kind in this version. Choose 1.36 or later.'
    FINALIZER_PAST_RULE = (
        'A rule of the CRD cannot be evaluated on an object that is being deleted, so Kubernetes refuses to remove its '
        'finalizers. `kctl upgrade --check` names the rule.'
    )
    OVERFLOWING_MAXIMUM = (
        'An integer has a maximum of about 2^63 or more, which overflows in Kubernetes on x86-64. Leave the bound out.'
    )
    CUSTOM_SCALE_APPLY = (
        'An apply to /scale of a custom resource gets 500 from Kubernetes 1.34. Use a merge patch or an update.'
    )


class Leniency(str):
    """The text of a warning about such a case."""

    __slots__ = ('case',)
    case: LenientCase

    def __new__(cls, case: LenientCase, text: str = '') -> Self:
        """text: the warning, if it can say more than the case."""
        made = super().__new__(cls, text or case)
        made.case = case
        return made
