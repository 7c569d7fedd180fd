"""Who a member is: its id, its cluster, and where the others were at its first start.

etcd's flags name none of this. It follows from the `--initial-*` flags at the first start, or from the members that are
joined. The data directory then keeps it, and those flags are ignored.
"""

import asyncio
import hashlib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from kcore.env import Disk, Env
from kcore.ip import split_address
from kcore.network.tls import ClientTls
from kcore.statefile import Damaged, read_state, write_state
from kstore.client import StoreClient
from kstore.datadir import IDENTITY_FILE
from kstore.errors import Corrupt, Refused, StoreError
from kstore.urls import address_of

VERSION = 1
ASK_S = 2.0
"""How long another member may take to answer."""
JOIN_ROUNDS = 5
"""How often a joining member asks the others before it gives up."""
REPLACE = 'Run `etcdctl member remove` and `member add`, and start it empty with --initial-cluster-state existing'

Members = Mapping[str, Sequence[str]]
"""The peer URLs of members, sorted, by name. A member is dialled at its first URL."""


class Identity(NamedTuple):
    name: str
    id: int
    cluster: str
    peers: dict[int, str]
    join: bool
    peer_urls: list[str]

    def save(self, data_dir: Path, disk: Disk) -> None:
        write_state(disk, data_dir / IDENTITY_FILE, {'version': VERSION, **self._asdict()})


def load(data_dir: Path, disk: Disk) -> Identity | None:
    """The identity that a directory keeps, if it has one. Raises Corrupt, Refused."""
    try:
        state = read_state(disk, data_dir / IDENTITY_FILE)
    except FileNotFoundError:
        return None
    except Damaged as e:
        raise Corrupt(str(e)) from None
    if state.get('version') != VERSION:
        raise Refused(
            f'{data_dir / IDENTITY_FILE} has version {state.get("version")}, and this release reads {VERSION}'
        )
    peers = {int(member): address for member, address in state['peers'].items()}
    return Identity(state['name'], state['id'], state['cluster'], peers, state['join'], state['peer_urls'])


def founder(name: str, members: Members, token: str, revision: int = 0) -> Identity:
    """The identity of a first member. Members that were given other lists, tokens or backups refuse each other.

    revision: that of the backup which the cluster is restored from.
    """
    ids = {each: _number(token, *urls) for each, urls in members.items()}
    peers = {ids[each]: address_of(urls[0]) for each, urls in members.items()}
    if len(peers) < len(members):
        raise Refused('two members would get the same id: choose another --initial-cluster-token')
    cluster = f'{token}-{_number(revision, *sorted(peers)):08x}'
    return Identity(name, ids[name], cluster, peers, False, list(members[name]))


def _number(*parts: object) -> int:
    """Hash the arguments to an id from 1 to 2^31-1."""
    digest = hashlib.sha256('\n'.join(map(str, parts)).encode(errors='replace')).digest()
    return int.from_bytes(digest[:8], 'big') % ((1 << 31) - 1) + 1


async def found(name: str, members: Members, token: str, env: Env, tls: ClientTls) -> Identity:
    """The identity of a first member with an empty directory. Raises Refused if the others know it already."""
    identity = founder(name, members, token)
    for status in await ask(_others(name, members), env, tls):
        if isinstance(status, dict) and status['cluster'] == identity.cluster:
            _check_unstarted(identity.id, name, status)
    return identity


async def join(name: str, members: Members, env: Env, tls: ClientTls) -> Identity:
    """The identity that `member add` has made for this member's peer URL. Raises Refused."""
    own = {address_of(url) for url in members[name]}
    problems = ['--initial-cluster names no other member']
    for attempt in range(JOIN_ROUNDS if len(members) > 1 else 0):
        await asyncio.sleep(attempt and ASK_S / 4)
        problems = []
        for status in await ask(_others(name, members), env, tls):
            if isinstance(status, str):
                problems.append(status)
                continue
            member = next((m for m, address in status['members'].items() if address in own), 0)
            if member:
                _check_unstarted(member, name, status)
                return Identity(name, member, status['cluster'], status['members'], True, list(members[name]))
            else:
                problems.append(f'it has no member at {members[name][0]}: run `etcdctl member add` first')
    raise Refused(f'the cluster was not joined: {"; ".join(dict.fromkeys(problems))}')


def _others(name: str, members: Members) -> list[str]:
    return [address_of(urls[0]) for each, urls in members.items() if each != name]


def _check_unstarted(member: int, name: str, status: dict[str, Any]) -> None:
    """Raise Refused if the member has run before.

    Without its log it could vote twice, and lacks acknowledged writes.
    """
    if member in (*status.get('started', ()), *status.get('removed', ())):
        raise Refused(f'member {name} ({member:x}) has run before, but its data directory is empty. {REPLACE}')


async def ask(addresses: Iterable[str], env: Env, tls: ClientTls) -> list[dict[str, Any] | str]:
    """The status of the member at each peer address, or why there is none."""

    async def one(address: str) -> dict[str, Any] | str:
        endpoint = split_address(address)
        try:
            async with asyncio.timeout(ASK_S):  # the client would dial a closed port until its deadline
                (await env.net.connect(asyncio.Protocol, *endpoint))[0].close()
            async with StoreClient([endpoint], env, tls=tls, deadline_s=ASK_S, follow_leader=False) as client:
                return await client.status()
        except OSError as e:
            return f'{address} is not reached ({e.strerror or "no answer"})'
        except StoreError as e:
            return str(e)

    return await asyncio.gather(*map(one, addresses))
