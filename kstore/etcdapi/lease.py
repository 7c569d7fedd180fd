"""etcd's Lease service. Source of its semantics: etcd's server/etcdserver/api/v3rpc/lease.go."""

from collections import deque
from functools import partial
from operator import attrgetter

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.pacing import run_in_slices
from kcore.steps import Steps
from kstore.command import Action, Caller
from kstore.errors import LeaseExists
from kstore.etcdapi.core import EtcdApi, Handler, has_ended
from kstore.member.leasekeeper import WITHOUT_KEYS
from kstore.member.tickets import unpack_result
from kstore.mvcc.lease import TTL_S_MAX
from kstore.state.auth import FEW_KEYS
from kstore.wire import Op


class Leases:
    def __init__(self, api: EtcdApi) -> None:
        self._api = api
        self._member = api.member
        self._auth = api.member.fsm.auth

    def handlers(self) -> dict[str, Handler]:
        return {
            'Lease/LeaseGrant': self.grant,
            'Lease/LeaseRevoke': self.revoke,
            'Lease/LeaseKeepAlive': lambda call: _Renewals(self._api, call).take,
            'Lease/LeaseTimeToLive': self.time_to_live,
            'Lease/LeaseLeases': self.leases,
        }

    async def grant(self, call: Call, request: pb.LeaseGrantRequest) -> pb.LeaseGrantResponse:
        if request.TTL > TTL_S_MAX:
            raise errors.LEASE_TTL_TOO_LARGE()
        await self._api.up_to_date()  # the result of a grant has no revision, so the header names this member's own
        while True:
            lease_id = request.ID or self._api.env.rng.getrandbits(62) + 1
            try:
                _, ttl_s = await self._api.write(call, Action.GRANT, lease_id, max(request.TTL, 0))
            except LeaseExists:
                if request.ID:
                    raise
            else:
                return pb.LeaseGrantResponse(header=self._api.header(), ID=lease_id, TTL=ttl_s)

    async def revoke(self, call: Call, request: pb.LeaseRevokeRequest) -> pb.LeaseRevokeResponse:
        (revision,) = await self._api.write(call, Action.REVOKE, request.ID)
        return pb.LeaseRevokeResponse(header=self._api.acknowledge(revision))

    async def time_to_live(self, call: Call, request: pb.LeaseTimeToLiveRequest) -> pb.LeaseTimeToLiveResponse:
        """Report a lease's remaining time, which the leader knows. Its keys may be many, so this member lists them."""
        caller = self._api.caller(call)
        self._auth.check_known(caller)
        _, ttl_s, remaining_s, _ = await self._member.router.ask(Op.LEASE_TTL, request.ID, WITHOUT_KEYS)
        response = pb.LeaseTimeToLiveResponse(header=self._api.header(), ID=request.ID, TTL=-1)
        if ttl_s > 0:
            response.TTL = min(int(remaining_s), ttl_s - 1)  # rounded down
            response.grantedTTL = ttl_s
            if request.keys:
                await self._api.up_to_date()
                await call.drain()
                await run_in_slices(self._add_keys(response, caller))
        return response

    def _add_keys(self, response: pb.LeaseTimeToLiveResponse, caller: Caller | None) -> Steps[None]:
        for key in self._member.store.leased(response.ID):
            if key is not None:
                self._auth.check_read(caller, key, None)
                response.keys.append(key)
            yield 1

    async def leases(self, call: Call, request: pb.LeaseLeasesRequest) -> pb.LeaseLeasesResponse:
        """List all leases. etcd sorts them by expiry, which only our leader knows, so the checkpointed time is used."""
        await self._api.up_to_date()
        await call.drain()
        caller = self._api.caller(call)
        self._auth.check_known(caller)
        return await run_in_slices(self._list(caller))

    def _list(self, caller: Caller | None) -> Steps[pb.LeaseLeasesResponse]:
        response = pb.LeaseLeasesResponse(header=self._api.header())
        for lease in sorted(self._member.store.leases.all(), key=attrgetter('remaining_s')):
            self._auth.check_lease(caller, lease.id, write=False)
            response.leases.add(ID=lease.id)
            yield 2 + min(len(lease.keys), FEW_KEYS)
        return response


class _Renewals:
    """One stream of keep-alives. They go to the leader together, and are answered in their order."""

    def __init__(self, api: EtcdApi, call: Call) -> None:
        self._api = api
        self._call = call
        self._gave_up = partial(has_ended, call)
        self._slots: deque[list[bytes]] = deque()
        """For each unanswered request its header, and then also the rest of its response."""
        self._is_last = self._has_answered = self._is_draining = False
        call.on_half_close = self._half_closed
        call.when_draining(self._drain)
        api.callers.keep(call)

    def take(self, request: pb.LeaseKeepAliveRequest) -> None:
        self._api.member.fsm.auth.check_lease(self._api.caller(self._call), request.ID, write=True)
        slot = [self._api.header_field(self._api.revision)]  # taken now: the lease may be gone at a later revision
        self._slots.append(slot)
        respond = partial(self._call.run, self._renewed, slot)
        self._api.member.router.submit(Op.KEEPALIVE, request.ID, respond, None, self._gave_up, client=self._call.client)

    def _renewed(self, slot: list[bytes], result: bytes) -> None:
        lease_id, ttl_s = unpack_result(result)
        slot.append(pb.LeaseKeepAliveResponse(ID=lease_id, TTL=ttl_s).SerializeToString())
        self._send()

    def _half_closed(self) -> None:
        self._is_last = True
        self._send()

    def _drain(self) -> None:
        """End the stream between two renewals. Not before the first, because some clients open one for each."""
        self._is_draining = True
        self._send()

    def _send(self) -> None:
        while self._slots and len(self._slots[0]) > 1:
            self._call.send(b''.join(self._slots.popleft()))
            self._has_answered = True
        if self._slots:
            return
        if self._is_last:
            self._call.end()
        elif self._is_draining and self._has_answered:
            self._call.end(errors.STOPPED())
