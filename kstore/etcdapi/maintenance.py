"""etcd's Maintenance service. Snapshots and hashes have etcd's own bytes, so that either store can check the other.

Source: etcd's server/etcdserver/api/v3rpc/maintenance.go and server/mvcc/hash.go.
"""

import asyncio
import contextlib
import hashlib
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from itertools import chain

from google_crc32c import extend as crc32c

from kcore.etcd import ETCD_VERSION, errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.protobuf import message
from kcore.steps import ROW_BYTES, SteppedJob, Steps
from kstore.command import Action
from kstore.errors import Refused
from kstore.etcdapi.cluster import catch_up, move_leader
from kstore.etcdapi.core import EtcdApi, Handler
from kstore.etcdfile import rows
from kstore.etcdfile.bolt import PAGE_BYTES, BoltWriter, Page
from kstore.member.backups import STALLED_S, BackupPlaces
from kstore.member.tickets import answer_of
from kstore.model import NO_END
from kstore.mvcc.records import PLACE
from kstore.mvcc.store import Store
from kstore.mvcc.walk import Moment, RangeScan, place_at
from kstore.state.transfer import StoreContents, read_out

CHUNK_BYTES = 60 * 1024
"""The part of a snapshot that is made in one iteration of the event loop. With its framing it fits into one write."""
HASH_ROWS = 3
"""What it costs to hash a version: see `kcore.steps`."""
_ALARMS = {'NOSPACE': 1, 'CORRUPT': 2}


class Maintenance:
    def __init__(self, api: EtcdApi) -> None:
        self._api = api
        self._member = api.member
        self._places = BackupPlaces(api.env.clock)

    def handlers(self) -> dict[str, Handler]:
        return {
            'Maintenance/Status': self._status,
            'Maintenance/Alarm': self._alarm,
            'Maintenance/Defragment': self._defragment,
            'Maintenance/Hash': self._hash,
            'Maintenance/HashKV': self._hash_kv,
            'Maintenance/Snapshot': self._snapshot,
            'Maintenance/MoveLeader': self._move_leader,
        }

    async def _admit(self, call: Call) -> None:
        """Check that the caller is root. An operator needs these requests also while there is no majority."""
        await catch_up(self._member)
        self._member.fsm.auth.check_root(self._api.caller(call))

    def _status(self, call: Call, request: pb.StatusRequest) -> pb.StatusResponse:
        status = self._member.status()
        alarms = sorted(self._member.alarms.known())
        problems = [] if status['leader'] else [str(errors.NO_LEADER())]
        return pb.StatusResponse(
            header=self._api.header(),
            version=ETCD_VERSION,
            dbSize=status['db_bytes'],
            dbSizeInUse=status['db_used_bytes'],
            leader=status['leader'],
            raftIndex=status['commit_index'],
            raftTerm=status['term'],
            raftAppliedIndex=status['applied_index'],
            errors=problems + [f'memberID:{member} alarm:{name} ' for member, name in alarms],
            isLearner=status['member'] in status['learners'],
        )

    async def _alarm(self, call: Call, request: pb.AlarmRequest) -> pb.AlarmResponse:
        auth = self._member.fsm.auth
        active = [(member, _ALARMS[name]) for member, name in await self._member.alarms.active()]
        if request.action == pb.AlarmRequest.GET:
            auth.check_known(self._api.caller(call))
            found = [alarm for alarm in active if request.alarm in (0, alarm[1])]
        else:
            await self._admit(call)
            alarm = (request.memberID, request.alarm)
            raised = request.action == pb.AlarmRequest.ACTIVATE
            name = next((name for name, number in _ALARMS.items() if number == request.alarm), '')
            found = [alarm] if name and (raised or alarm in active) else []
            if found and (raised or (request.memberID, name) in self._member.fsm.alarms):
                await self._api.write(call, Action.ALARM, request.memberID, name, raised)
        return pb.AlarmResponse(header=self._api.header(), alarms=[{'memberID': m, 'alarm': a} for m, a in found])

    async def _defragment(self, call: Call, request: pb.DefragmentRequest) -> pb.DefragmentResponse:
        await self._admit(call)
        await answer_of(lambda respond, _: self._member.flusher.defragment(respond))
        return pb.DefragmentResponse()

    async def _move_leader(self, call: Call, request: pb.MoveLeaderRequest) -> pb.MoveLeaderResponse:
        await self._admit(call)
        node = self._member.node
        if not node.is_leader:
            raise errors.NOT_LEADER()
        if request.targetID not in node.status().conf.voters:
            raise errors.BAD_LEADER_TRANSFEREE()
        if request.targetID != node.leader_id:
            await move_leader(self._member, request.targetID)
        return pb.MoveLeaderResponse()

    # -- reads of the whole store --------------------------------------------------------------------------------

    @contextlib.contextmanager
    def _contents(self, call: Call) -> Iterator[tuple[StoreContents, Callable[[], Awaitable[None]]]]:
        """A fixed view of the store, and the pause in which the member goes on and the client reads."""
        end = partial(call.end, Refused(f'this snapshot was not read for {STALLED_S:.0f} s, and gave way to another'))

        async def pause() -> None:
            self._places.progressed(end)
            await asyncio.sleep(0)
            await call.drain()

        self._places.take(end)
        try:
            with read_out(self._member.fsm) as contents:
                yield contents, pause
        except OSError as e:
            raise Refused(str(e.strerror)) from e
        finally:
            self._places.leave(end)

    async def _snapshot(self, call: Call, request: pb.SnapshotRequest) -> None:
        """Send the database, and then its SHA-256. A first pass finds its size and root, so no file is needed."""
        await self._admit(call)
        with self._contents(call) as (contents, pause):
            layout = BoltWriter()
            digest = hashlib.sha256()
            for _ in _chunks(layout.body(rows.buckets(contents))):
                await pause()
            remaining = layout.size_bytes
            encoded = (b''.join(map(Page.encode, some)) for some in _chunks(BoltWriter().body(rows.buckets(contents))))
            for chunk in chain([layout.head()], encoded):
                digest.update(chunk)
                for at in range(0, len(chunk), CHUNK_BYTES):  # one page may be larger
                    blob = chunk[at : at + CHUNK_BYTES]
                    remaining -= len(blob)
                    call.send(message((2, remaining), (3, blob)))
                await pause()
        call.send(pb.SnapshotResponse(blob=digest.digest()).SerializeToString())

    async def _hash(self, call: Call, request: pb.HashRequest) -> pb.HashResponse:
        found = await self._hash_kv(call, pb.HashKVRequest())
        return pb.HashResponse(header=found.header, hash=self._member.fsm.auth.checksum(found.hash))

    async def _hash_kv(self, call: Call, request: pb.HashKVRequest) -> pb.HashKVResponse:
        """The CRC-32C of the rows up to a revision. Of compacted rows, only those count that are current then."""
        await self._admit(call)
        store = self._member.store
        store.check_revision(request.revision)
        with self._contents(call) as (contents, pause), store.holding(store.compacted):
            hashing = _hashed(store, contents, max(request.revision, 0) or contents.revision)
            with contextlib.closing(SteppedJob(hashing)) as job:
                while not job.advance():
                    await pause()
        header = self._api.header(contents.revision)
        return pb.HashKVResponse(header=header, hash=job.result, compact_revision=contents.compacted or -1)


def _hashed(store: Store, contents: StoreContents, revision: int) -> Steps[int]:
    compacted = contents.compacted
    is_empty = yield from _is_empty(store, revision)  # etcd then counts all that the compaction has left
    current_at = Moment(compacted if is_empty else revision)
    crc = crc32c(0, b'key')
    for version in contents.versions:
        key, _, _, mod, _, _ = version[1]
        if mod > revision:
            break
        place, kv = rows.version_row(version)
        yield HASH_ROWS + len(kv) // ROW_BYTES
        if mod <= compacted:
            current = yield from place_at(store, key, current_at)
            if current is None or PLACE.unpack(current)[1] != mod:
                continue
        crc = crc32c(crc, place + kv)
    return int(crc)


def _is_empty(store: Store, revision: int) -> Steps[bool]:
    walk = RangeScan(store, b'\0', NO_END, Moment(revision))
    while not walk.is_done:
        if (yield from walk.batch()):
            return False
    return True


def _chunks(pages: Iterable[Page]) -> Iterator[list[Page]]:
    """The pages in lists of at most CHUNK_BYTES. A larger page is a list by itself."""
    chunk: list[Page] = []
    size = 0
    for page in pages:
        if chunk and size + page.pages * PAGE_BYTES > CHUNK_BYTES:
            yield chunk
            chunk = []
            size = 0
        chunk.append(page)
        size += page.pages * PAGE_BYTES
    yield chunk
