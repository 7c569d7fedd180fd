"""The deliberate differences. They lower the figures like any other, but a request that only we accept is allowed."""

from __future__ import annotations

import re
from dataclasses import dataclass

from scripts.comparison.compare import Difference


@dataclass(frozen=True, slots=True)
class Known:
    row: str
    """The first words of a row in docs/divergences.md."""
    there: str = ''
    here: str = ''
    """Regular expressions for the two sides of a difference."""


KNOWN = (
    Known('A quantity always reads', there=r'^capacity: "(\+|0[1-9]|1\.|1E3|1e\+)'),
    Known('A number beyond float64', here='number is infinity'),
    Known('An empty `overhead`', there='^403 .*Pod Overhead set without', here='^201'),
    Known("A ControllerRevision's `data`", there=r'^422 data: Invalid value: runtime.RawExtension[^|]*$', here='^200'),
    Known('Endpoints and EndpointSlices may have loopback addresses', there=r'^422 [^|]*in the loopback range[^|]*$'),
    Known('List items carry apiVersion and kind', there=r'^items\[\d+\]\.(apiVersion|kind): <absent>'),
)


def row_of(difference: Difference) -> str:
    """Empty if the difference is not deliberate."""
    return next(
        (k.row for k in KNOWN if re.search(k.there, difference.there) and re.search(k.here, difference.here)), ''
    )
