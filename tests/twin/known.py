"""The deliberate differences. They lower the figures like any other, but a request that only we accept is allowed."""

import re
from dataclasses import dataclass

from tests.lab.rawclient import Request
from tests.twin.compare import Difference


@dataclass(frozen=True, slots=True)
class Known:
    row: str
    """The first words of a row in docs/reference/divergences.md."""
    there: str = ''
    here: str = ''
    sent: str = ''
    """Regular expressions for the two sides of a difference, and for the path and body of its request."""


KNOWN = (
    Known('A number beyond float64', here='number is infinity'),
    Known("A ControllerRevision's `data`", there=r'^422 data: Invalid value: [^|]*immutable$', here='^200'),
    Known('Endpoints and EndpointSlices may have loopback addresses', there=r'^422 [^|]*in the loopback range[^|]*$'),
    Known(
        'An empty list that Go writes',
        there=r'Update .*: (rules|ports|endpoints|spec\.\S*(devices|requests))$',
        sent=r'(rules|ports|endpoints|devices|requests)":\[\]',
    ),
    Known("A MutatingAdmissionPolicy's object literals", there=r'^422 spec.mutations[^|]*must evaluate to [^|]*$'),
)


def row_of(difference: Difference, request: Request) -> str:
    """The row of docs/reference/divergences.md that explains a difference; empty if that is not deliberate."""
    texts = difference.there, difference.here, request.path + (request.data or b'').decode(errors='replace')
    return next((k.row for k in KNOWN if all(map(re.search, (k.there, k.here, k.sent), texts, strict=False))), '')
