"""The API's guarantees: writes and deletions hold at every server, and a watch has each change once and in order."""

import asyncio
import contextlib
import itertools
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kclient.api import Client
from kclient.errors import NotFound
from kcore.meta.gvk import CONFIGMAPS
from kcore.meta.objects import Obj, name_of, uid_of
from kubeling.chaos.churn import Change, Churn, judge_watches
from scripts.chaos_runs.guarantees.patience import OUTAGES
from scripts.chaos_runs.guarantees.tally import Tally
from scripts.chaos_runs.guarantees.truth import NAMESPACE

FINALIZER = 'chaos.kubeling.dev/hold'
PAUSE_S = 0.1


class Listed(NamedTuple):
    """A consistent list of the ConfigMaps."""

    revision: int
    state: dict[str, int]
    """The revision of each ConfigMap, by its name."""

    @staticmethod
    def of(answer: Obj) -> Listed:
        return Listed(_revision(answer), {name_of(item): _revision(item) for item in answer['items']})


def _revision(obj: Obj) -> int:
    return int(obj['metadata']['resourceVersion'])


async def delete_successors(clients: Sequence[Client], prefix: str, tally: Tally) -> None:
    """Delete ConfigMaps that have just replaced a terminating one of their name, until cancelled.

    Each client has a connection of its own, so the last DELETE may reach a server that knows only the predecessor.
    """
    for number, (first, second) in enumerate(itertools.cycle(itertools.permutations(clients, 2))):
        await asyncio.sleep(PAUSE_S)
        name = f'{prefix}-{number}'
        plain = {'name': name, 'namespace': NAMESPACE}
        with contextlib.suppress(*OUTAGES):  # the outcome is unknown, so the name is given up
            held = await first.create(CONFIGMAPS, {'metadata': {**plain, 'finalizers': [FINALIZER]}})
            await _delete(held, first, second, tally)
            await first.patch(CONFIGMAPS, name, {'metadata': {'finalizers': None}}, NAMESPACE)
            successor = await first.create(CONFIGMAPS, {'metadata': plain})
            await _delete(successor, second, first, tally)


async def _delete(obj: Obj, deleter: Client, reader: Client, tally: Tally) -> None:
    """Delete an object by its name alone, and look at what is left."""
    left: Obj = {}
    with contextlib.suppress(NotFound):  # it tells the client that the object is gone, which must be true as well
        await deleter.delete(CONFIGMAPS, name_of(obj), NAMESPACE)
    with contextlib.suppress(NotFound):
        left = await reader.get(CONFIGMAPS, name_of(obj), NAMESPACE)
    judge_deletion(obj, left, tally)


def judge_deletion(obj: Obj, left: Obj, tally: Tally) -> None:
    """Judge the acknowledged DELETE of `obj`. left: what a read of its name has found afterwards, if anything."""
    tally.checked['deletions checked'] += 1
    if left and 'deletionTimestamp' not in left['metadata']:
        tally.found('deletion ignored', f'configmaps/{name_of(obj)} with the uid {uid_of(obj)}')


def judge_churn(churn: Churn, truth: Sequence[Change], lists: Mapping[str, Listed], tally: Tally) -> None:
    """Compare what a client was told with the store's changes, and with each API server's list after its last write."""
    tally.checked['writes checked'] += len(churn.written) + len(churn.deleted)
    tally.checked['watch events checked'] += sum(len(watch.seen) for watch in churn.watches)
    unstored = sorted(churn.written.difference(truth))
    tally.found('lost', f'the store never had {unstored}', len(unstored))
    for server, listed in lists.items():
        lost = sorted(churn.lost_in(listed.state))
        tally.found('lost', f'writes or deletions of {lost} at {server}', len(lost))
    tally.found('stale reads', 'a list missed the update before it', churn.stale_reads)
    for violation, count in judge_watches(churn.watches, truth).items():
        spans = [(watch.after, watch.through) for watch in churn.watches]
        tally.found(violation, f'in one of the watches of the revisions {spans}', count)


def judge_lists(truth: Sequence[Change], lists: Mapping[str, Listed], tally: Tally) -> None:
    """Compare each API server's list with what the store held at the list's revision."""
    for server, listed in lists.items():
        newest = {change.name: change for change in truth if change.revision <= listed.revision}
        stored = {name: change.revision for name, change in newest.items() if not change.deleted}
        wrong = sorted({name for name, _ in stored.items() ^ listed.state.items()})
        tally.found('served wrong', f'{wrong} at {server}, at the revision {listed.revision}', len(wrong))
