"""Tells a machine from a copy of its disk, which has the same name, uid and certificates.

A start is refused while the machine runs elsewhere, or if both its machine id and its address have changed. A copy
that kept the machine id looks like a move while the original is out of reach. So each move has a number, which the Node
carries, and a machine that finds a later move there gives way.

Irreversible: a machine starts at a new address only if nothing answers with its certificate at the old one, its Lease
is not renewed (if a server answers), and it has the same machine id or `--moved`.
"""

import asyncio
import contextlib
import math
import re
from collections.abc import Collection
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import NamedTuple

from kclient.api import Client
from kclient.errors import ClientError, NotFound
from kcore.contracts.private import machine_address
from kcore.env import Env, is_full
from kcore.meta.gvk import LEASES, NODES
from kcore.meta.objects import Obj, annotations_of, condition_is, get_path
from kcore.meta.times import parse_time
from kcore.statefile import read_state, write_state
from knode.node.keeper import LEASE_NAMESPACE
from kubeling.cluster.directory import hints
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import trust
from kubeling.cluster.machines.greeting import say
from kubeling.cluster.machines.retirement import Retired
from kubeling.cluster.machines.roster import ANSWER_S, Roster
from kubeling.cluster.machines.settings import how_to_move, own_addresses
from kubeling.cluster.settings.layout import MachineLayout

FILE = 'machine.json'
"""A file of its own, because backups hold cluster.json."""
MOVE_ANNOTATION = 'kubeling.dev/last-move'
"""The Node annotation `UID NUMBER ADDRESS` with the machine's latest move."""
MACHINE_ID = Path('/etc/machine-id')
BOOT_ID = Path('/proc/sys/kernel/random/boot_id')
POLL_S = 0.5


class Move(NamedTuple):
    """The nth move of a machine. Of two copies that have made as many, the one with the lower address gives way."""

    number: int
    address: str


@dataclass(frozen=True, slots=True)
class MachineIdentity:
    """What a data directory knows about the machine on which it has run."""

    uid: str
    machine_id: str = ''
    """Empty if the machine has none, or if none is recorded yet."""
    moves: int = 0
    objection: str = ''
    """Why this directory counts as a copy. It lasts, or the copy would take over while the original reboots."""

    @staticmethod
    def load(layout: MachineLayout, env: Env) -> MachineIdentity:
        """The saved identity. A missing or damaged file, or one from before the last join, tells nothing."""
        with contextlib.suppress(FileNotFoundError, ValueError, KeyError):
            saved = read_state(env.disk, layout.data / FILE)
            if saved.get('uid') == layout.uid:
                return MachineIdentity(layout.uid, saved['machine_id'], saved['moves'], saved['objection'])
        return MachineIdentity(layout.uid)

    def save(self, layout: MachineLayout, env: Env) -> None:
        try:
            if self != MachineIdentity.load(layout, env):
                write_state(env.disk, layout.data / FILE, asdict(self))
        except OSError as e:
            if not is_full(e):  # a machine with a full disk must still start
                raise


@dataclass(frozen=True, slots=True, kw_only=True)
class Signs:
    """What a starting machine has found out about itself."""

    machine_id: str = ''
    has_new_address: bool
    runs_elsewhere: bool = False
    node_address: str = ''
    last_move: Move | None = None
    addresses: Collection[str] = ()
    """The addresses that this machine has now."""


def objection(layout: MachineLayout, known: MachineIdentity, signs: Signs, *, moved: bool) -> str:
    """Why the directory must not run as its machine; empty if it may. Pure. moved: the owner has given --moved."""
    name = layout.machine
    if signs.runs_elsewhere:
        return f'{name} already runs at {signs.node_address or layout.ip}'
    if moved:
        return ''
    last = signs.last_move
    # An image from before a move may have been put back on the machine that has moved.
    if last and last > Move(known.moves, layout.ip) and last.address not in signs.addresses:
        return _superseded(name, last)
    has_other_id = bool(known.machine_id and signs.machine_id) and known.machine_id != signs.machine_id
    if signs.has_new_address and has_other_id:
        return f'{name} last ran at {layout.ip}, on a machine with another {MACHINE_ID}'
    return known.objection


def _superseded(name: str, move: Move) -> str:
    return f'{name} has moved to {move.address} with another copy of this directory'


def refusal(layout: MachineLayout, why: str) -> Retired:
    """The error for a copy, with the way to become a new machine and the way to take the original's place."""
    name = layout.machine
    join = 'server --join' if layout.is_server else 'agent --server'
    where = hints.data_dir_option(layout)
    move = f'then run `kctl {layout.command} --moved{where}` once.'
    if layout.is_server and layout.ip not in own_addresses():
        move = how_to_move(layout)
    return Retired(
        f'{why}, so {layout.data} counts as a copy. Two copies would run the same pods.\n'
        'If this is a clone whose volumes you do not need, delete its data and join it as a new machine with a token:\n'
        f'  {hints.cluster(layout, "delete")}\n'
        f'  kctl {join} URL --token-file - --name NEW{where}\n'
        f'If this machine is to be {name} from now on, stop every other copy; {move}'
    )


def require_original(layout: MachineLayout, signs: Signs, env: Env, *, moved: bool) -> MachineIdentity:
    """Return the identity with which the machine may start. Raises Retired for a copy."""
    known = MachineIdentity.load(layout, env)
    why = objection(layout, known, signs, moved=moved)
    if why:
        replace(known, objection=why).save(layout, env)
        raise refusal(layout, why)
    last = signs.last_move or Move(0, '')
    takes_over = signs.has_new_address or last > Move(known.moves, layout.ip)
    return MachineIdentity(
        layout.uid, signs.machine_id, max(known.moves, last.number) + 1 if takes_over else known.moves
    )


def record_machine(layout: MachineLayout, env: Env) -> None:
    """Note on which machine the directory runs."""
    replace(MachineIdentity.load(layout, env), machine_id=machine_id(env)).save(layout, env)


def machine_id(env: Env) -> str:
    """This machine's id; empty if it has none. An image may have an empty file, or the word `uninitialized`."""
    found = _line(MACHINE_ID, env)
    return found if re.fullmatch(r'[0-9a-f]{32}', found) else ''


def _line(file: Path, env: Env) -> str:
    try:
        return env.disk.read(file).decode(errors='replace').strip()
    except OSError:
        return ''


async def look_around(layout: MachineLayout, address: str, servers: Collection[str], env: Env) -> Signs:
    """Find out whether this stopped machine runs elsewhere. Raises ClusterError.

    address: the one that --address gives. servers: the URLs of the API servers that have answered.
    """
    addresses = own_addresses()
    is_new = address not in ('', layout.ip) or layout.ip not in addresses
    signs = Signs(machine_id=machine_id(env), has_new_address=is_new, addresses=addresses)
    if is_new and await answers_at_old_address(layout, env):
        return replace(signs, runs_elsewhere=True)
    if not servers:
        return signs
    try:
        async with trust.own_client(layout, servers, env) as patient:
            client = patient.within(ANSWER_S)
            node = await client.get(NODES, layout.machine)
            signs = replace(signs, node_address=machine_address(node), last_move=last_move(layout, node))
            return replace(signs, runs_elsewhere=await _is_lease_renewed(client, layout, node, signs))
    except NotFound:
        return signs
    except (ClientError, OSError) as e:
        if is_new:
            raise ClusterError(f'{layout.machine} cannot move before a server says whether it still runs: {e}') from e
        return signs  # a machine that is where it was also starts without any server


async def answers_at_old_address(layout: MachineLayout, env: Env) -> bool:
    return await trust.runs_node(layout.address('node', 1), layout.machine, Roster.load(layout, env).authority, env)


async def _is_lease_renewed(client: Client, layout: MachineLayout, node: Obj, signs: Signs) -> bool:
    """Watch the node's Lease for two heartbeats, unless this machine has written it last or it is too old."""
    env = client.env
    is_in_place = not signs.has_new_address and signs.node_address == layout.ip
    has_same_id = MachineIdentity.load(layout, env).machine_id in ('', signs.machine_id)
    if is_in_place and has_same_id and get_path(node, 'status.nodeInfo.bootID') == _line(BOOT_ID, env):
        return False
    before = (await client.get(LEASES, layout.machine, LEASE_NAMESPACE))['spec']
    patience_s = before['leaseDurationSeconds'] / 2
    if is_in_place or not condition_is(node, 'Ready'):  # otherwise the Lease may have the time of another clock
        patience_s -= max((env.clock.wall() - parse_time(before['renewTime'])).total_seconds(), 0)
    if patience_s > 0:
        say(f'Waiting up to {math.ceil(patience_s)} s to see whether {layout.machine} still runs elsewhere.')
    deadline = env.clock.monotonic() + patience_s
    while env.clock.monotonic() < deadline:
        await asyncio.sleep(POLL_S)
        if (await client.get(LEASES, layout.machine, LEASE_NAMESPACE))['spec'] != before:
            return True
    return False


def last_move(layout: MachineLayout, node: Obj) -> Move | None:
    """The latest move of this machine that its Node knows. One from before the last join does not count."""
    found = re.fullmatch(r'(\S+) (\d{1,9}) (\S+)', annotations_of(node).get(MOVE_ANNOTATION, ''))
    return Move(int(found[2]), found[3]) if found and found[1] == layout.uid else None


async def defend(client: Client, layout: MachineLayout, node: Obj) -> None:
    """On a running machine: publish its last move, or record that a copy has made a later one. Raises ClientError."""
    known = MachineIdentity.load(layout, client.env)
    own = Move(known.moves, layout.ip)
    published = last_move(layout, node)
    if published and published > own:
        if published.address != layout.ip:  # otherwise this machine has made that move, and has lost its record
            replace(known, objection=_superseded(layout.machine, published)).save(layout, client.env)
    elif known.moves and published != own:
        annotations = {MOVE_ANNOTATION: f'{layout.uid} {own.number} {own.address}'}
        metadata = {'resourceVersion': node['metadata']['resourceVersion'], 'annotations': annotations}
        await client.patch(NODES, layout.machine, {'metadata': metadata})
