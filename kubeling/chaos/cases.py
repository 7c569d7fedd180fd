"""The cases that `kctl chaos run` draws, and `kctl chaos etcd` too. A cluster must go on serving in each."""

import random
from collections.abc import Sequence

from kubeling.cluster.directory.faults import Fault
from kubeling.cluster.settings.components import name_of
from kubeling.cluster.settings.layout import Layout

DURATIONS_S = (2.0, 3.0, 4.0, 6.0, 15.0)
"""How long a fault lasts at least. The last outlasts the timeouts of the store and of its clients."""
SYNC_S = 0.3
DELAY_S = 0.1
BITS_PER_S = 10e6
LARGE_BYTES = 900_000
"""The size of the value that is written over a narrow link. A large Helm release has it."""
SLOW_ELECTION = 'kill on slow disks'


def draw_cases(
    layout: Layout, members: Sequence[str], rng: random.Random, *, hits_leader: bool = True
) -> dict[str, list[Fault]]:
    """The faults of each case that this cluster can outlive, with new victims.

    members:  those of the store, the leader first. A seed thus gives the same roles, whichever member leads.
    """
    cases = cases_of_store(members, rng, hits_leader=hits_leader) if members else {}
    if layout.in_terminals:
        # Clients stay with a server until it fails. Only a fault of each in turn is sure to hit the one in use.
        for n in range(1, layout.settings.apis + 1):
            cases[f'freeze api-{n}'] = [Fault('freeze', name_of('api', n))]
        cases['kill api'] = [Fault('kill', name_of('api', rng.randint(1, layout.settings.apis)))]
    if _has_standby_manager(layout):
        cases['freeze manager'] = [Fault('freeze', 'manager-leader')]
        cases['kill manager'] = [Fault('kill', 'manager-leader')]
    return cases


def cases_of_store(members: Sequence[str], rng: random.Random, *, hits_leader: bool) -> dict[str, list[Fault]]:
    """The cases that a store must outlive. members: the leader first."""
    leader, *followers = members
    if len(members) < 3:
        return {'slow disk': [Fault('slow', leader, sync_s=SYNC_S)]}
    follower = rng.choice(followers)
    victim = leader if hits_leader else follower
    return {
        'cut': [Fault('cut', victim)],
        'cut in': [Fault('cut', victim, direction='in')],
        'cut out': [Fault('cut', victim, direction='out')],
        'cut one link': [Fault('cut', leader, peer=follower)],
        'slow disk': [Fault('slow', victim, sync_s=SYNC_S)],
        'slow link': [Fault('slow', victim, delay_s=DELAY_S)],
        'narrow links': [Fault('slow', member, direction='out', bits_per_s=BITS_PER_S) for member in members],
        'freeze store': [Fault('freeze', victim)],
        'kill store': [Fault('kill', victim)],
        SLOW_ELECTION: [*(Fault('slow', member, sync_s=SYNC_S) for member in followers), Fault('kill', leader)],
    }


def title_of(case: str, faults: Sequence[Fault], leaders: Sequence[str]) -> str:
    """The name of a case, and what it does to whom."""
    text = '; '.join(map(str, faults))
    for leader in leaders:
        text = text.replace(leader, f'{leader} (leader)')
    return f'{case}: {text}'


def spared(layout: Layout) -> list[str]:
    """The parts that a run does not stop, because nothing could take their place."""
    has_spare = {
        'the store': layout.settings.stores >= 3,
        'the API server': layout.in_terminals,
        'the controller manager': _has_standby_manager(layout),
    }
    return [part for part, is_replaceable in has_spare.items() if not is_replaceable]


def _has_standby_manager(layout: Layout) -> bool:
    return layout.settings.managers > 1 and not layout.settings.is_upstream
