"""Decides which unready pods an operator may be waiting for, and whether they block the search."""

from collections.abc import Sequence

from kubeling.finder.judging.records import Key, Record, Stall, unready_in
from kubeling.finder.results import Severity

_ACCEPT = 'To accept this, pass --pods ready=false.'
_WORKLOADS = frozenset(
    {'pods', 'deployments.apps', 'replicasets.apps', 'statefulsets.apps', 'daemonsets.apps', 'jobs.batch'}
)


def bystanders(creation: Record) -> set[Key]:
    """The pods that are unready before the samples exist and afterwards. They belong to the installation."""
    return unready_in(creation.before) & creation.unready


def works_while_unready(change: Record, undoing: Record) -> bool:
    """Whether an operator that has applied a change has no more reason to wait at its undoing than it had then."""
    # A changed workload begins a rollout. The operator may wait for its end, or need a ready member to let one go.
    has_rollout = any(write.key.resource in _WORKLOADS for write in change.writes)
    return not has_rollout and undoing.unready <= unready_in(change.before)


def blocker_among(stalls: Sequence[Stall]) -> str:
    """The sentences about the first stall that the user has not accepted; empty if there is none."""
    return next((f'{stall.text} {_ACCEPT}' for stall in stalls if not stall.is_accepted), '')


def blocker_of_dial(address: str) -> str:
    return f'In a variation the operator keeps trying to reach {address}, but simulated pods run no program. {_ACCEPT}'


def lasting_stalls(start: Record, records: Sequence[Record], *, accepts_unready: bool) -> list[Stall]:
    """The pods that come with a sample, and that no later step of an undisturbed run gets ready.

    What an operator does once they are ready is missing from all runs alike, so no comparison can notice that.
    """
    lasting: dict[Key, Stall] = {}
    for record in records:
        if record.is_cut:
            break
        stalls = {stall.key: stall for stall in record.stalls if stall.key not in start.unready}
        stalls = stalls or _refused_pods(record, accepts_unready=accepts_unready)
        recovered = {item.key for item in record.after.values()} - stalls.keys()
        lasting = {key: stall for key, stall in lasting.items() if key not in recovered}
        if record.creates:
            lasting = stalls | lasting
    return list(lasting.values())


def _refused_pods(record: Record, *, accepts_unready: bool) -> dict[Key, Stall]:
    """The workloads that get no pod at all, because an object is missing that their sample names."""
    notes = (flaw for flaw in record.flaws if flaw.kind == 'unstartable' and flaw.severity is Severity.NOTE)
    remedy = 'Add that object to the manifests with -f.'
    return {n.key: Stall(n.key, f'{n.text[0].upper()}{n.text[1:]}. {remedy}', accepts_unready) for n in notes}
