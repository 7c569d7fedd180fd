"""The client of Kubeling's replicated key-value store, with locks and elections. See `kctl help python-api`."""

from kcore.env import Env
from kstore.client import StoreClient, WatchStream, prefix_end
from kstore.errors import Compacted, LeaseNotFound, NoSpace, StoreError, Timeout, Unreachable
from kstore.model import (
    CasReply,
    DeleteReply,
    Do,
    Event,
    GetReply,
    KeyValue,
    RangeReply,
    Relation,
    Target,
    TxnReply,
    WatchBatch,
    WriteReply,
)
from kstore.recipes import Barrier, Election, Lock, LockLost, Session

__all__ = [
    'Barrier',
    'CasReply',
    'Compacted',
    'DeleteReply',
    'Do',
    'Election',
    'Env',
    'Event',
    'GetReply',
    'KeyValue',
    'LeaseNotFound',
    'Lock',
    'LockLost',
    'NoSpace',
    'RangeReply',
    'Relation',
    'Session',
    'StoreClient',
    'StoreError',
    'Target',
    'Timeout',
    'TxnReply',
    'Unreachable',
    'WatchBatch',
    'WatchStream',
    'WriteReply',
    'prefix_end',
]
