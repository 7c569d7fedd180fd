"""Copies a namespace of the hub to a member. Its labels restrict its workloads, so they must arrive first. Pure."""

from kcontrol.federation.model import Ref
from kcore.contracts.programs import ENFORCE_LABEL, labelled_level
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import Obj, labels_of, name_of

LEVELS = 'privileged', 'baseline', 'restricted'


def ref_of(name: str) -> Ref:
    return Ref(NAMESPACES, '', name)


def portable(namespace: Obj) -> Obj:
    return ref_of(name_of(namespace)).new({'labels': labels_of(namespace)})


def _level(namespace: Obj) -> int:
    """The strictness of a namespace's Pod Security level. As in admission, an unknown level is the strictest."""
    level = labelled_level(namespace)
    return LEVELS.index(level if level in LEVELS else LEVELS[-1])


def weakness(live: Obj, wanted: Obj) -> str:
    """Why nothing may be written into the member's namespace; empty if it is as strict as the hub wants it."""
    if _level(live) >= _level(wanted):
        return ''
    name = name_of(live)
    level = LEVELS[_level(wanted)]
    return (
        f'namespace {name} enforces {LEVELS[_level(live)]} there, but {level} on the hub; '
        f'run `kubectl label --overwrite namespace {name} {ENFORCE_LABEL}={level}` in the member'
    )
