"""PodTopologyLabels: a pod gets the zone and the region of its node as labels.

Source: plugin/pkg/admission/podtopologylabels.
"""

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.storage.cache import Cache
from kcore.meta.objects import spec_of

LABELS = ('topology.kubernetes.io/region', 'topology.kubernetes.io/zone')


class PodTopologyLabels(Plugin):
    name = 'PodTopologyLabels'
    gate = 'PodTopologyLabelsAdmission'
    operations: frozenset[Operation] = frozenset({'CREATE'})
    resources = frozenset({('', 'pods')})
    subresources = frozenset({'', 'binding'})
    keeps_defaults = True

    def __init__(self, cache: Cache) -> None:
        self._cache = cache

    async def mutate(self, a: Attributes) -> None:
        """Label a pod that names its node, or a Binding, whose labels the pod then gets."""
        assert a.obj is not None
        target = a.obj.get('target') or {}
        name = target.get('name') if target.get('kind') == 'Node' else spec_of(a.obj).get('nodeName')
        node = self._cache.peek(f'/registry/nodes/{name}') if name else None
        if node is not None:
            found = {key: node.labels[key] for key in LABELS if key in node.labels}
            if found:
                a.obj['metadata']['labels'] = (a.obj['metadata'].get('labels') or {}) | found
