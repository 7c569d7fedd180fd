"""etcd's Cluster service. A member's id is its Raft id, and its name and URLs are its replicated profile.

A member that is added as a voter begins as a learner, and promotes itself once it has caught up
(`kstore.standalone.presence`). So adding a member cannot cost the majority. The list shows it as a voter throughout.

Source: etcd's server/etcdserver/api/v3rpc/member.go.
"""

import asyncio
import contextlib
from collections.abc import Iterable, Sequence
from typing import Any

from kcore.etcd import errors
from kcore.etcd import messages as pb
from kcore.network.grpc.calls import Call
from kcore.network.grpc.status import GrpcError
from kstore.command import Action
from kstore.errors import Refused, StoreError
from kstore.etcdapi.core import EtcdApi, Handler
from kstore.member.member import Member
from kstore.urls import address_of, check_url
from kstore.wire import Op

URLS_MAX = 16
"""The most peer URLs that one member may have."""
CATCH_UP_S = 1.0
"""How long a request that must also work without a majority waits for the latest writes."""
POLL_S = 0.01
RETRY_S = 0.1


async def catch_up(member: Member) -> None:
    """Wait until the member has every acknowledged write, if a majority confirms that soon."""
    if member.node.leader_id:
        with contextlib.suppress(StoreError, TimeoutError):
            async with asyncio.timeout(CATCH_UP_S):
                await member.barrier.passed()


async def move_leader(member: Member, target: int) -> None:
    """Hand the leadership to a voter, and wait until it leads."""
    await member.router.ask(Op.ADMIN, ['move-leader', target])
    try:
        async with asyncio.timeout(member.config.request_timeout_s):
            while member.node.leader_id != target:  # noqa: ASYNC110 — a rare request needs no listener
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise Refused('request timed out, leader transfer took too long') from None


class Cluster:
    def __init__(self, api: EtcdApi) -> None:
        self._api = api
        self._member = api.member

    def handlers(self) -> dict[str, Handler]:
        return {
            'Cluster/MemberList': self._list,
            'Cluster/MemberAdd': self._add,
            'Cluster/MemberPromote': self._promote,
            'Cluster/MemberUpdate': self._update,
            'Cluster/MemberRemove': self._remove,
        }

    async def _list(self, call: Call, request: pb.MemberListRequest) -> pb.MemberListResponse:
        await (self._member.barrier.passed() if request.linearizable else catch_up(self._member))
        return pb.MemberListResponse(**self._answer(self._members().values()))

    async def _add(self, call: Call, request: pb.MemberAddRequest) -> pb.MemberAddResponse:
        urls = _checked(request.peerURLs)
        members = await self._admit(call)
        _check_unused(urls, members.values())
        if request.isLearner and any(member.isLearner for member in members.values()):
            raise errors.TOO_MANY_LEARNERS()
        new = 0
        used = {0, *members, *self._member.fsm.members()}
        while new in used:
            new = self._api.env.rng.getrandbits(31)
        await self._api.write(call, Action.DESCRIBE, new, {'peer_urls': urls, 'voter': not request.isLearner})
        await self._admin('add', new, address_of(urls[0]))
        added = pb.Member(ID=new, peerURLs=urls, isLearner=request.isLearner)
        return pb.MemberAddResponse(member=added, **self._answer([*members.values(), added]))

    async def _promote(self, call: Call, request: pb.MemberPromoteRequest) -> pb.MemberPromoteResponse:
        members = await self._admit(call, request.ID)
        if not members[request.ID].isLearner:
            raise errors.MEMBER_NOT_LEARNER()
        await self._admin('promote', request.ID, refusal=errors.LEARNER_NOT_READY())
        members[request.ID].isLearner = False
        return pb.MemberPromoteResponse(**self._answer(members.values()))

    async def _update(self, call: Call, request: pb.MemberUpdateRequest) -> pb.MemberUpdateResponse:
        urls = _checked(request.peerURLs)
        members = await self._admit(call, request.ID)
        _check_unused(urls, (member for member in members.values() if member.ID != request.ID))
        await self._api.write(call, Action.DESCRIBE, request.ID, {'peer_urls': urls})
        await self._admin('update', request.ID, address_of(urls[0]))
        members[request.ID].peerURLs[:] = urls
        return pb.MemberUpdateResponse(**self._answer(members.values()))

    async def _remove(self, call: Call, request: pb.MemberRemoveRequest) -> pb.MemberRemoveResponse:
        members = await self._admit(call, request.ID)
        node = self._member.node
        others = [voter for voter in node.status().conf.voters if voter != request.ID]
        if not others:
            raise errors.MEMBER_NOT_ENOUGH_STARTED()
        if node.leader_id == request.ID:  # a leader that removes itself cannot finish the job
            reached = [voter for voter in others if voter == self._api.member_id or self._member.peers.up(voter)]
            if len(reached) <= len(others) // 2:
                raise errors.UNHEALTHY()
            await move_leader(self._member, reached[0])
        await self._admin('remove', request.ID, refusal=errors.UNHEALTHY())
        del members[request.ID]
        return pb.MemberRemoveResponse(**self._answer(members.values()))

    async def _admit(self, call: Call, concerned: int | None = None) -> dict[int, pb.Member]:
        """Check that the caller may change the membership, and that the member `concerned` exists.

        Returns all members.
        """
        await self._member.barrier.passed()
        self._member.fsm.auth.check_root(self._api.caller(call))
        members = self._members()
        if concerned is not None and concerned not in members:
            raise errors.MEMBER_NOT_FOUND()
        return members

    def _members(self) -> dict[int, pb.Member]:
        member = self._member
        status = self._member.status()
        profiles = member.fsm.profiles()
        own = member.profile
        if own:
            scheme = own['scheme']
        elif member.config.tls_cert:
            scheme = 'https'
        else:
            scheme = 'http'
        found = {}
        for number, address in member.members.items():
            if number not in status['voters'] and number not in status['learners']:
                continue
            url = f'{scheme}://{address}'
            profile = profiles.get(number, {}) | (own if number == member.config.id else {})
            if not profile and not own:  # with the store's own flags, one address serves clients and peers
                profile = {'name': f'member-{number}', 'client_urls': [url]}
            urls = profile.get('peer_urls', ())
            found[number] = pb.Member(
                ID=number,
                name=profile.get('name', ''),
                peerURLs=urls if address in map(address_of, urls) else [url],
                clientURLs=profile.get('client_urls', ()),
                isLearner=number in status['learners'] and not profile.get('voter'),
            )
        return found

    def _answer(self, members: Iterable[pb.Member]) -> dict[str, Any]:
        header = self._api.header()
        header.ClearField('revision')
        return {'header': header, 'members': sorted(members, key=lambda member: member.ID)}

    async def _admin(self, *request: Any, refusal: GrpcError | None = None) -> None:
        """Ask the leader for a membership change. If it refuses twice, raise `refusal`, or else the leader's error.

        A refused request is made once more: the leader may not yet have heard a member that has just started.
        """
        with contextlib.suppress(Refused):
            await self._member.router.ask(Op.ADMIN, list(request))
            return
        await asyncio.sleep(RETRY_S)
        try:
            await self._member.router.ask(Op.ADMIN, list(request))
        except Refused as e:
            raise refusal or e from None


def _checked(urls: Sequence[str]) -> list[str]:
    with contextlib.suppress(ValueError):
        if 0 < len(urls) <= URLS_MAX:
            return sorted(check_url(url.strip()) for url in urls)
    raise errors.MEMBER_BAD_URLS()


def _check_unused(urls: Sequence[str], members: Iterable[pb.Member]) -> None:
    if {address_of(url) for member in members for url in member.peerURLs} & set(map(address_of, urls)):
        raise errors.PEER_URL_EXIST()
