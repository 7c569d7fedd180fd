"""StorageObjectInUseProtection: claims, volumes and attribute classes get the finalizer that keeps them while in use.

Source: plugin/pkg/admission/storage/storageobjectinuseprotection/admission.go.
"""

from kapi.admission.chain import Attributes, Operation, Plugin

_FINALIZERS = {
    ('', 'persistentvolumeclaims'): 'kubernetes.io/pvc-protection',
    ('', 'persistentvolumes'): 'kubernetes.io/pv-protection',
    ('storage.k8s.io', 'volumeattributesclasses'): 'kubernetes.io/vac-protection',
}


class StorageProtection(Plugin):
    name = 'StorageObjectInUseProtection'
    operations: frozenset[Operation] = frozenset({'CREATE'})
    resources = frozenset(_FINALIZERS)
    subresources = frozenset({''})
    keeps_defaults = True

    async def mutate(self, a: Attributes) -> None:
        if a.obj is not None:
            finalizers = a.obj['metadata'].setdefault('finalizers', [])
            finalizer = _FINALIZERS[a.kind.resource.group, a.kind.resource.plural]
            if finalizer not in finalizers:
                finalizers.append(finalizer)
