"""The small files of a data directory in their earlier versions. A member reads them at its start, and writes today's.

`kstore.engine.migrations` has the tables. The log and snapshots need none: each version only adds to the one before.
"""

import re
from typing import Any


def owner_of_version_1(text: bytes) -> int | None:
    """The id in the file `member` as releases up to 0.2.0 wrote it; None for any other text."""
    return int(text) if re.fullmatch(rb'\d+\n', text) else None


def peer_histories(state: dict[str, Any]) -> dict[str, Any]:
    """The contents of `peers.json` in today's form. Release 0.5.0 kept one accusation, whose text names the peer."""
    if state.get('version') != 1:
        return state
    accuser = re.search(r': member (\d+) knows', state['forgotten'])
    return state | {'version': 2, 'accusations': {accuser[1]: state['forgotten']} if accuser else {}}
