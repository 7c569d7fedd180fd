"""Kubeling's replicated key-value store: its client, locks, and a store for faults. See `kctl help python-api`."""

from kcore.env import Env
from kstore.client import StoreClient, WatchStream, prefix_end
from kstore.errors import (
    BadRequest,
    Compacted,
    FutureRevision,
    LeaseNotFound,
    NoLeader,
    NoSpace,
    Stopped,
    StoreError,
    Timeout,
    TooLarge,
    Unreachable,
)
from kstore.model import (
    CasReply,
    DeleteReply,
    Do,
    Event,
    GetReply,
    KeyValue,
    LeaseReply,
    RangeReply,
    Relation,
    SortOrder,
    SortTarget,
    Target,
    TxnReply,
    WatchBatch,
    WriteReply,
)
from kstore.recipes import Barrier, Election, Lock, LockLost, Session
from kubeling.cluster.access.store import connect_to_cluster
from kubeling.localstore.linear import NotLinearizable
from kubeling.localstore.members import MemberDied
from kubeling.localstore.store import LocalStore, SyncLocalStore

__all__ = [
    'BadRequest',
    'Barrier',
    'CasReply',
    'Compacted',
    'DeleteReply',
    'Do',
    'Election',
    'Env',
    'Event',
    'FutureRevision',
    'GetReply',
    'KeyValue',
    'LeaseNotFound',
    'LeaseReply',
    'LocalStore',
    'Lock',
    'LockLost',
    'MemberDied',
    'NoLeader',
    'NoSpace',
    'NotLinearizable',
    'RangeReply',
    'Relation',
    'Session',
    'SortOrder',
    'SortTarget',
    'Stopped',
    'StoreClient',
    'StoreError',
    'SyncLocalStore',
    'Target',
    'Timeout',
    'TooLarge',
    'TxnReply',
    'Unreachable',
    'WatchBatch',
    'WatchStream',
    'WriteReply',
    'connect_to_cluster',
    'prefix_end',
]
