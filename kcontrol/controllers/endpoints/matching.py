"""Which pods a Service selects, and which Services select a pod: by indexes, not by a walk over the namespace."""

from __future__ import annotations

from collections.abc import Iterable

from kcontrol.controller import Ctx
from kcore.meta.gvk import PODS, SERVICES
from kcore.meta.objects import Obj, key_of, labels_of, namespace_of, spec_of, status_of

LABEL_INDEX, SELECTOR_INDEX = 'label', 'selector'


def by_label(pod: Obj) -> Iterable[str]:
    """Index function: each label of the pod, within its namespace."""
    return [_term(pod, item) for item in labels_of(pod).items()]


def by_selector(service: Obj) -> Iterable[str]:
    """Index function: one label that all selected pods have."""
    selector = selector_of(service)
    return [_term(service, min(selector.items()))] if selector else ()


def _term(obj: Obj, item: tuple[str, str]) -> str:
    return f'{namespace_of(obj)}/{item[0]}={item[1]}'


def selector_of(service: Obj) -> dict[str, str]:
    return spec_of(service).get('selector') or {}


def pods_of(c: Ctx, service: Obj) -> list[Obj]:
    """The pods that a Service with a selector has."""
    store = c.informers.get(PODS, indexers={LABEL_INDEX: by_label}).store
    wanted = selector_of(service).items()
    nearest = min((store.by_index(LABEL_INDEX, _term(service, item)) for item in wanted), key=len)
    return [p for p in nearest if wanted <= labels_of(p).items()]


def services_of_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Services that select the pod, by its labels before or after."""
    if old is not None and new is not None and not _matters(old, new):
        return ()
    store = c.informers.get(SERVICES, indexers={SELECTOR_INDEX: by_selector}).store
    found: dict[str, None] = {}
    for pod in (old, new):
        labels = labels_of(pod) if pod is not None else {}
        for term in by_label(pod) if pod is not None else ():
            services = store.by_index(SELECTOR_INDEX, term)
            found |= {key_of(s): None for s in services if selector_of(s).items() <= labels.items()}
    return found


def _matters(old: Obj, new: Obj) -> bool:
    """Whether anything changed that a Service's endpoints show."""

    def shown(pod: Obj) -> tuple[object, ...]:
        spec, status, meta = spec_of(pod), status_of(pod), pod['metadata']
        ready = [x.get('status') for x in status.get('conditions') or () if x.get('type') == 'Ready']
        return (
            meta.get('labels'), meta.get('deletionTimestamp'), meta.get('uid'), spec.get('nodeName'),
            status.get('podIP'), status.get('podIPs'), status.get('phase'), ready,
        )  # fmt: skip

    return shown(old) != shown(new)
