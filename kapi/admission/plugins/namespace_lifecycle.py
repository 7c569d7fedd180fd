"""NamespaceLifecycle: refuses creates in a missing or terminating namespace, and the deletion of system namespaces."""

from __future__ import annotations

from kapi.admission.chain import Attributes, Operation, Plugin, look_up
from kapi.errors import Forbidden, NotFound
from kapi.storage.cache import Cache
from kcore.meta.gvk import NAMESPACES
from kcore.meta.objects import deleting, status_of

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
        namespace = await look_up(self._cache, f'/registry/namespaces/{a.namespace}')
        if namespace is None:
            raise NotFound.of(NAMESPACES, a.namespace)
        if status_of(namespace).get('phase') == 'Terminating' or deleting(namespace):
            why = f'unable to create new content in namespace {a.namespace} because it is being terminated'
            cause = {
                'reason': 'NamespaceTerminating',
                'message': f'namespace {a.namespace} is being terminated',
                'field': 'metadata.namespace',
            }
            raise a.forbidden(why, causes=[cause])
