"""Which dependents a controller counts as its own: adopt matching orphans, release those that match no more.

Pure; `adoption.adopt_and_release` does the writing. Source: pkg/controller/controller_ref_manager.go.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from kcore.meta.objects import Obj, controller_of, deleting, labels_of, spec_of
from kcore.meta.selectors import LabelSelector, from_label_selector, from_labels


def selector_of(owner: Obj) -> LabelSelector:
    """`spec.selector` of any workload: a LabelSelector, or the plain map of a ReplicationController."""
    raw = spec_of(owner).get('selector')
    if owner.get('kind') == 'ReplicationController':
        return from_labels(raw)
    return from_label_selector(raw)


def selects(owner: Obj, obj: Obj) -> bool:
    """Whether `owner` would adopt `obj` by its labels. An empty selector adopts nothing."""
    selector = selector_of(owner)
    return not selector.empty and selector.matches(labels_of(obj))


@dataclass(frozen=True, slots=True)
class Claim:
    """Which candidates an owner keeps, adopts and releases."""

    keep: tuple[Obj, ...]
    adopt: tuple[Obj, ...]
    release: tuple[Obj, ...]


def plan_claim(owner: Obj, candidates: Iterable[Obj]) -> Claim:
    """Decide which objects `owner` keeps, adopts and releases.

    Pure. `candidates` are the objects of the namespace that it owns or that have no owner.
    """
    uid = owner['metadata']['uid']
    selector = selector_of(owner)
    keep: list[Obj] = []
    adopt: list[Obj] = []
    release: list[Obj] = []
    for obj in candidates:
        ref = controller_of(obj)
        if ref is not None and ref.get('uid') != uid:
            continue
        matches = not selector.empty and selector.matches(labels_of(obj))
        if ref is not None:
            (keep if matches else release).append(obj)
        elif matches and not deleting(owner) and not deleting(obj):
            adopt.append(obj)
    return Claim(tuple(keep), tuple(adopt), tuple(() if deleting(owner) else release))
