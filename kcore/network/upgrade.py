"""The released names of `kcore.network.switching`.

That is a module of its own because of upgrades. A running agent of 0.7.0 or earlier may have loaded its own version of
this one, and loads today's code for streams at the first exec or port-forward.
"""

from kcore.network.switching import (
    HEAD_BYTES_MAX,
    READ_BUFFER_BYTES,
    Address,
    Answer,
    Headers,
    UpgradeError,
    head,
    join,
    take_over,
    unchunked,
)
from kcore.network.switching import DuplexStream as Duplex
from kcore.network.switching import UpgradedResponse as Upgraded
from kcore.network.switching import dial_upgrade as dial

__all__ = [
    'HEAD_BYTES_MAX',
    'READ_BUFFER_BYTES',
    'Address',
    'Answer',
    'Duplex',
    'Headers',
    'UpgradeError',
    'Upgraded',
    'dial',
    'head',
    'join',
    'take_over',
    'unchunked',
]
