"""How many replicas fit into a member, node by node. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterable

from kcontrol.federation.model import pod_spec_of
from kcore.meta.objects import Obj, condition_is, get_path, labels_of, name_of, namespace_of, spec_of, status_of
from kcore.meta.podresources import in_integers, pod_total
from kcore.meta.selectors import from_labels
from kcore.meta.tolerations import tolerated


def room(template: Obj, nodes: Iterable[Obj], pods: Iterable[Obj]) -> int:
    """How many replicas of the template fit on the nodes.

    `pods` are the unfinished ones; those of the template itself count as free room.
    """
    spec = pod_spec_of(template)
    own = from_labels(get_path(template, 'spec.template.metadata.labels'))
    used: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for pod in pods:
        if namespace_of(pod) != namespace_of(template) or not own.matches(labels_of(pod)):
            used[pod['spec'].get('nodeName', '')].update(_requests(pod['spec']))
    needs = _requests(spec)
    total = 0
    for node in nodes:
        if _accepts(node, spec):
            free = Counter(in_integers(status_of(node).get('allocatable'))) - used[name_of(node)]
            total += min(free[name] // amount for name, amount in needs.items() if amount)
    return total


def _requests(spec: Obj) -> dict[str, int]:
    def of(container: Obj) -> dict[str, int]:  # in a template, limits have not become requests yet
        given = container.get('resources', {})
        return in_integers(given.get('limits', {}) | given.get('requests', {}))

    return pod_total({'containers': [], **spec}, 'requests', in_integers, of) | {'pods': 1}


def _accepts(node: Obj, spec: Obj) -> bool:
    taints = [taint for taint in spec_of(node).get('taints', ()) if taint['effect'] != 'PreferNoSchedule']
    return (
        condition_is(node, 'Ready')
        and not spec_of(node).get('unschedulable')
        and spec.get('nodeSelector', {}).items() <= labels_of(node).items()
        and all(tolerated({'spec': spec}, taint) for taint in taints)
    )
