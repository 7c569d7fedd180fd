"""NamespaceLifecycle: refuses creates in a missing or terminating namespace, and the deletion of system namespaces.

Irreversible: a create is refused only after a linearizable read of its namespace. Other admission and authorization
decide by the watch cache.
"""

from kapi.admission.chain import Attributes, Operation, Plugin, look_up
from kapi.errors import Forbidden, NotFound
from kapi.storage.cache import Cache
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import Obj, deleting, status_of

IMMORTAL = frozenset({'default', 'kube-system', 'kube-public'})


class NamespaceLifecycle(Plugin):
    name = 'NamespaceLifecycle'
    operations: frozenset[Operation] = frozenset({'CREATE', 'DELETE'})
    keeps_defaults = True

    def __init__(self, cache: Cache) -> None:
        self._cache = cache

    async def mutate(self, a: Attributes) -> None:
        """Check the namespace in the mutating phase, as upstream does, before other plugins change anything."""
        if a.operation == 'DELETE':
            if a.is_for('', 'namespaces') and a.name in IMMORTAL:
                raise Forbidden.on(NAMESPACES, a.name, 'this namespace may not be deleted')
            return
        if not a.namespace or not a.kind.resource.namespaced:
            return
        key = f'/registry/namespaces/{a.namespace}'
        namespace = await look_up(self._cache, key)
        if namespace is not None and _is_terminating(namespace):
            # It may have been created again, and controllers do not retry after this refusal.
            await self._cache.fresh()
            namespace = await look_up(self._cache, key)
        if namespace is None:
            raise NotFound.of(NAMESPACES, a.namespace)
        if _is_terminating(namespace):
            why = f'unable to create new content in namespace {a.namespace} because it is being terminated'
            cause = {
                'reason': 'NamespaceTerminating',
                'message': f'namespace {a.namespace} is being terminated',
                'field': 'metadata.namespace',
            }
            raise a.forbidden(why, causes=[cause])


def _is_terminating(namespace: Obj) -> bool:
    return status_of(namespace).get('phase') == 'Terminating' or deleting(namespace)
