"""Services and workload controllers: which other pods belong together with a pod (default topology spread)."""

from dataclasses import dataclass, field

from kcontrol.scheduler.podinfo import PodInfo
from kcontrol.scheduler.terms import IN_NAMESPACE, Labels, PodSelector, SelectorIndex, pod_selector
from kcore.meta.objects import Obj


@dataclass(slots=True)
class Workloads:
    """Selectors by namespace. A Service or ReplicationController has a plain map, others a LabelSelector."""

    _services: SelectorIndex[tuple[str, str], Labels] = field(default_factory=SelectorIndex)
    _owners: dict[tuple[str, str, str], PodSelector] = field(default_factory=dict)
    """The selector of each controller, by kind, namespace and name."""

    def put(self, kind: str, namespace: str, name: str, selector: Obj | None) -> None:
        """Set the selector of a Service or workload; None removes it."""
        if kind == 'Service':
            self._services.discard((namespace, name))
            if selector:
                self._services.put((namespace, name), [*selector.items(), (IN_NAMESPACE, namespace)], selector)
        elif selector:
            plain = kind == 'ReplicationController'
            self._owners[kind, namespace, name] = pod_selector(
                {'matchLabels': selector} if plain else selector, (namespace,)
            )
        else:
            self._owners.pop((kind, namespace, name), None)

    def siblings(self, pod: PodInfo) -> PodSelector | None:
        """The pods that the services and the controller of `pod` select together; None when nothing selects it."""
        found = self._owners.get((pod.owner[0], pod.namespace, pod.owner[1]))
        for (namespace, _), selector in self._services.candidates({**pod.labels, IN_NAMESPACE: pod.namespace}):
            if namespace == pod.namespace and selector.items() <= pod.labels.items():
                found = found or pod_selector({}, (namespace,))
                found = found._replace(needs=found.needs.union(selector.items()))
        return found
