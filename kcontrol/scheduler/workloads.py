"""Services and workload controllers: which other pods belong together with a pod (default topology spread)."""

from __future__ import annotations

from dataclasses import dataclass, field

from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.terms import Labels, PodSelector, SelectorIndex, pod_selector
from kcore.meta.objects import Obj


@dataclass(slots=True)
class Workloads:
    """Selectors by namespace. A Service or ReplicationController has a plain map, others a LabelSelector."""

    _services: SelectorIndex[tuple[str, str], Labels] = field(default_factory=SelectorIndex)
    _owners: dict[tuple[str, str, str], Obj] = field(default_factory=dict)
    """(kind, namespace, name) → LabelSelector."""

    def put(self, kind: str, namespace: str, name: str, selector: Obj | None) -> None:
        """None: deleted."""
        if kind == 'Service':
            self._services.discard((namespace, name))
            if selector:
                self._services.put((namespace, name), selector.items(), selector)
        elif selector:
            plain = kind == 'ReplicationController'
            self._owners[kind, namespace, name] = {'matchLabels': selector} if plain else selector
        else:
            self._owners.pop((kind, namespace, name), None)

    def siblings(self, pod: PodInfo) -> PodSelector | None:
        """The pods that the services and the controller of `pod` select together; None when nothing selects it."""
        labels: dict[str, str] = {}
        for (namespace, _), selector in self._services.candidates(pod.labels):
            if namespace == pod.namespace and selector.items() <= pod.labels.items():
                labels |= selector
        owner = self._owners.get((pod.owner[0], pod.namespace, pod.owner[1]))
        if owner is None and not labels:
            return None
        expressions = list((owner or {}).get('matchExpressions') or ())
        labels |= (owner or {}).get('matchLabels') or {}
        return pod_selector({'matchLabels': labels, 'matchExpressions': expressions}, (pod.namespace,))
