"""Which history a machine follows after a recovery or restore that the other servers took no part in.

A *rival* is a server of the machine's roster that answers with a later epoch. The rival cannot know whether the others
were lost or only cut off, so they decide. A side that still serves goes on, and records the split. From then on both
sides have writes that the other lacks, and only an administrator may give one up.
"""

from collections.abc import Collection, Mapping

from kcore.env import Env
from kubeling.cluster.machines.roster import Roster, newest
from kubeling.cluster.settings.layout import Layout

FILE = 'split'
"""The file that names the servers which were seen in a later epoch while this machine's own side served."""
GRACE_S = 20.0
"""How long this machine's side of a split gets to show a majority, once a server of a later epoch has answered."""
Answers = Mapping[str, Roster | None]
"""The roster with which each server answered a survey, by URL."""


def serves(known: Roster, answers: Answers) -> bool:
    """Whether a server of this machine's epoch has answered, which takes a majority of the store."""
    return any((theirs := answers.get(url)) and theirs.epoch == known.epoch for url in known.urls())


def rivals(known: Roster, answers: Answers, before: Collection[str] = ()) -> set[str]:
    """The names of the rivals: the servers that have moved to a later epoch.

    One that is silent stays a rival until it is removed.
    """
    return {
        name
        for name, server in known.servers.items()
        if (theirs.epoch > known.epoch if (theirs := answers.get(known.url(server))) else name in before)
    }


def choose(
    known: Roster, answers: Answers, *, named: Collection[str] = (), recorded: bool = False, waited_s: float = 0.0
) -> Roster:
    """Choose the roster that this machine follows, from its own and those that the servers have sent. Pure.

    named: URLs that the administrator gave. recorded: a split is on record. waited_s: since a rival first answered.
    """
    rosters = {url: roster for url, roster in answers.items() if roster}
    own = newest(known, *(roster for roster in rosters.values() if roster.epoch == known.epoch))
    if serves(known, answers):
        return own
    chosen = [roster for url, roster in rosters.items() if url in named and roster.epoch != known.epoch]
    if chosen:
        return newest(*chosen)
    rest = len(known.servers) - len(rivals(known, answers))
    hopeless = rest <= len(known.servers) // 2 or waited_s >= GRACE_S
    return newest(own, *rosters.values()) if not rest or (hopeless and not recorded) else own


def load(layout: Layout, env: Env) -> set[str]:
    file = layout.data / FILE
    return set(env.disk.read(file).decode(errors='replace').split()) if env.disk.exists(file) else set()


def save(layout: Layout, env: Env, names: Collection[str]) -> None:
    if names:
        env.disk.replace(layout.data / FILE, ' '.join(sorted(names)).encode())
    else:
        env.disk.remove(layout.data / FILE)


def alarm(name: str) -> str:
    return (
        f'{name} was recovered or restored without the other servers, and is a separate cluster now. '
        f'To keep this one, run `kctl machines remove {name} --force` on one of its servers; '
        f'the writes that only {name} has are then lost. See `kctl help machines#two-clusters`.'
    )
