"""A node's start: read the log, finish an interrupted snapshot install, and check that log and state fit together."""

import asyncio

import structlog

from kcore.env import is_full
from kstore.raft.core import StoredState
from kstore.raft.errors import LogCorrupt
from kstore.raft.messages import ConfState, SnapshotMeta
from kstore.replication.ports import FULL_RETRY_S, Fsm, NodeConfig
from kstore.replication.snapshot import SnapshotFiles
from kstore.replication.wal import Recovered, Wal

log = structlog.get_logger('kstore.node')


async def recover(config: NodeConfig, wal: Wal, files: SnapshotFiles, fsm: Fsm) -> StoredState:
    """Open `wal` and return what the Raft core starts from. Raises LogCorrupt, OSError."""
    found = await files.disk.offload(wal.open, ConfState(tuple(sorted(config.voters))))
    found = await _finish_install(found, wal, files, fsm)
    last = found.snapshot.index + len(found.entries)
    durable = fsm.durable_index
    if durable > last:
        raise LogCorrupt(
            f'{config.data_dir}: the tables hold entry {durable}, but the log ends at {last}, '
            'so it lost acknowledged entries'
        )
    if durable < found.snapshot.index:
        raise LogCorrupt(
            f'{config.data_dir}: the log begins after entry {found.snapshot.index}, but the tables end at {durable}, '
            'so they are missing or older than the log'
        )
    log.info('log recovered', term=found.hard_state.term, index=last, first=found.snapshot.index + 1, cut=found.cut)
    return StoredState(found.hard_state, found.snapshot, found.entries, fsm.applied_index)


async def _finish_install(found: Recovered, wal: Wal, files: SnapshotFiles, fsm: Fsm) -> Recovered:
    """If a crash interrupted the install of a received snapshot, repeat it from the files."""
    complete = await files.disk.offload(files.completed)
    if complete is not None:
        meta, chunks = complete
        begin = found.snapshot.index
        last = found.snapshot.index + len(found.entries)
        in_log = begin < meta.index <= last and found.entries[meta.index - begin - 1].term == meta.term
        if begin <= meta.index and not in_log:
            if fsm.durable_index < meta.index:
                await install_snapshot(fsm, files, meta, chunks)
            if begin < meta.index:
                wal.mark(meta, replaces=True)
                await files.disk.offload(wal.flush)
                found = found._replace(snapshot=meta, entries=())
    await files.disk.offload(files.clear)
    return found


async def install_snapshot(fsm: Fsm, files: SnapshotFiles, meta: SnapshotMeta, chunks: int) -> None:
    """Replace the state machine's contents. Retries for as long as the disk is full. Raises LogCorrupt."""
    while True:
        try:
            await fsm.restore(meta, files.chunks(meta, chunks))
        except ValueError as e:
            raise LogCorrupt(f'snapshot {meta.index} cannot be installed: {e}') from e
        except OSError as e:
            if not is_full(e):
                raise
            log.error('no room for the snapshot', index=meta.index, err=str(e))
            await asyncio.sleep(FULL_RETRY_S)
        else:
            log.info('snapshot taken over', index=meta.index, term=meta.term)
            return
