"""How many seats a request takes (its width): lists of many objects take several. Pure.

Source: apiserver pkg/util/flowcontrol/request (list_work_estimator). Writes are one seat wide whatever their number of
watchers; upstream holds further seats for the time that events take, which here is spent in the turn of the loop.
"""

import math

from kapi.registry.options import query_flag, text
from kapi.requestinfo import RequestInfo

OBJECTS_PER_SEAT = 100
"""A list takes one seat for this many objects."""
WIDTH_MAX = 10
"""The most seats that one list takes."""
WIDTH_OF_NOMINAL = 0.15
"""The largest share of its level's nominal seats that one request may take."""


def width_max(nominal: int, hand: int) -> int:
    """The most seats that one request may take in a level of this size, so that no request fills it."""
    return max(1, min(WIDTH_MAX, math.ceil(nominal * WIDTH_OF_NOMINAL), nominal // max(hand, 1)))


def width(info: RequestInfo, stored: int, most: int) -> int:
    """The seats that a request takes, at most `most`.

    Only lists, and watches that begin with one, take more than one, depending on the `stored` objects.
    """
    if info.name or (info.verb == 'watch' and not query_flag(info.query, 'sendInitialEvents')):
        return 1
    return max(1, min(most, math.ceil(_looked_at(info, stored) / OBJECTS_PER_SEAT)))


def _looked_at(info: RequestInfo, stored: int) -> int:
    """Estimate how many objects a list reads, from its limit, selectors and resourceVersion."""
    query = info.query
    if text(query, 'fieldSelector').startswith('metadata.name='):
        return 1
    asked = text(query, 'limit')
    limit = min(int(asked), stored) if asked.isdecimal() and int(asked) else stored
    version = text(query, 'resourceVersion')
    paged = bool(text(query, 'continue')) or (limit < stored and version not in {'', '0'})
    selective = bool(text(query, 'fieldSelector') or text(query, 'labelSelector'))
    if not paged and text(query, 'resourceVersionMatch') != 'Exact':
        return stored if selective or version == '0' else limit
    return stored + limit if selective else 2 * limit
