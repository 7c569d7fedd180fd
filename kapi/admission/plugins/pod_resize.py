"""NodeDeclaredFeatureValidator and PodResizeValidator: a resize that the pod's node could never carry out is refused.

Source: plugin/pkg/admission/{nodedeclaredfeatures,podresize}.
"""

from kapi.admission.chain import Attributes, Operation, Plugin, look_up
from kapi.storage.cache import Cache
from kcore.features import ungated
from kcore.features.declared import needed_to_update
from kcore.features.gates import Gates
from kcore.meta.objects import Obj, labels_of, name_of, spec_of, status_of
from kcore.meta.podresources import in_integers, pod_total


class _Resize(Plugin):
    operations: frozenset[Operation] = frozenset({'UPDATE'})
    resources = frozenset({('', 'pods')})
    subresources = frozenset({'resize'})

    def __init__(self, cache: Cache, gates: Gates) -> None:
        self._cache = cache
        self._gates = gates

    async def _node(self, a: Attributes) -> Obj | None:
        """The node of a pod that the write resizes; None if there is nothing to check. Raises Forbidden."""
        spec = spec_of(a.obj or {})
        name = spec.get('nodeName')
        if not name or spec == spec_of(a.old or {}):
            return None
        node = await look_up(self._cache, f'/registry/nodes/{name}')
        if node is None:
            raise a.forbidden(f'node "{name}" not found')
        return node


class NodeDeclaredFeatureValidator(_Resize):
    name = 'NodeDeclaredFeatureValidator'
    gate = 'NodeDeclaredFeatures'

    async def validate(self, a: Attributes) -> None:
        needed = needed_to_update(a.old or {}, a.obj or {}, self._gates)
        node = await self._node(a) if needed else None
        if node is not None:
            missing = needed - set(status_of(node).get('declaredFeatures') or ())
            if missing:
                features = ', '.join(sorted(missing))
                raise a.forbidden(
                    f'pod update requires features {features} which are not available on node "{name_of(node)}"'
                )


class PodResizeValidator(_Resize):
    name = 'PodResizeValidator'
    gate = ungated.RESIZE_MUST_FIT_NODE

    async def validate(self, a: Attributes) -> None:
        node = await self._node(a)
        if node is None:
            return
        system = labels_of(node).get('kubernetes.io/os', 'linux')
        if system != 'linux':
            why = f'pod resize is only supported on linux nodes, node "{name_of(node)}" is "{system}"'
            raise a.forbidden(why, causes=[{'reason': 'UnsupportedPlatform'}])
        asked = pod_total(spec_of(a.obj or {}), 'requests', in_integers)
        room = in_integers(status_of(node).get('allocatable'))
        beyond = [name for name in ('cpu', 'memory') if asked.get(name, 0) > room.get(name, 0)]
        listed = '; '.join(f'{n}, requested: {asked[n]}, allocatable: {room.get(n, 0)}' for n in beyond)
        if listed:
            why = f"node didn't have enough allocatable resources: {listed}"
            raise a.forbidden(why, causes=[{'reason': 'NodeCapacity'}])
