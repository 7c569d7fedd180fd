"""PersistentVolumeClaimResize: only a bound claim of a class that allows it may ask for more.

Source: plugin/pkg/admission/storage/persistentvolume/resize/admission.go.
"""

from decimal import Decimal

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.admission.plugins.default_classes import DefaultStorageClass
from kapi.errors import Forbidden
from kapi.storage.cache import Cache
from kcore.meta import quantity
from kcore.meta.objects import Obj, annotations_of, get_path


class ClaimResize(Plugin):
    name = 'PersistentVolumeClaimResize'
    operations: frozenset[Operation] = frozenset({'UPDATE'})
    resources = frozenset({('', 'persistentvolumeclaims')})

    def __init__(self, cache: Cache) -> None:
        self._cache = cache

    async def validate(self, a: Attributes) -> None:
        if not a.is_for('', 'persistentvolumeclaims') or a.obj is None or a.old is None or _asks(a.obj) <= _asks(a.old):
            return
        if get_path(a.old, 'status.phase') != 'Bound':
            raise Forbidden.on(a.kind.resource, a.name, 'Only bound persistent volume claims can be expanded')
        if _class_of(a.obj) != _class_of(a.old) or not self._growing(_class_of(a.obj)):
            raise Forbidden.on(
                a.kind.resource,
                a.name,
                'only dynamically provisioned pvc can be resized and the storageclass that '
                'provisions the pvc must support resize',
            )

    def _growing(self, name: str) -> bool:
        """Whether the StorageClass exists and allows volume expansion."""
        entry = self._cache.peek(DefaultStorageClass.classes + name) if name else None
        return entry is not None and entry.obj.get('allowVolumeExpansion') is True


def _asks(claim: Obj) -> Decimal:
    return quantity.parse(get_path(claim, 'spec.resources.requests.storage') or '0')


def _class_of(claim: Obj) -> str:
    named = annotations_of(claim).get(DefaultStorageClass.old_annotation)
    return str(named or get_path(claim, 'spec.storageClassName') or '')
