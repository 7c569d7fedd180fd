"""DefaultStorageClass and DefaultIngressClass: an object that names no class gets the newest default class.

Source: plugin/pkg/admission/storage/storageclass/setdefault, plugin/pkg/admission/network/defaultingressclass.
"""

from collections.abc import Iterable
from typing import ClassVar

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.storage.cache import Cache
from kcore.meta.objects import Obj, annotations_of


class _DefaultClass(Plugin):
    """Fills in an absent class name. An empty name is kept, because it means "no class"."""

    operations: frozenset[Operation] = frozenset({'CREATE'})
    classes: ClassVar[str]
    """The key prefix under which the classes are stored."""
    marks: ClassVar[tuple[str, ...]]
    """The annotations that mark a class as the default when they are `true`."""
    field: ClassVar[str]
    old_annotation: ClassVar[str]
    """The annotation that named the class before the field existed."""

    def __init__(self, cache: Cache) -> None:
        self._cache = cache

    async def mutate(self, a: Attributes) -> None:
        if a.subresource or a.obj is None:
            return
        spec = a.obj.setdefault('spec', {})
        if spec.get(self.field) is not None or self.old_annotation in (a.obj['metadata'].get('annotations') or {}):
            return
        default = self.default_among(entry.obj for entry in self._cache.resource(self.classes).select(self.classes))
        if default:
            spec[self.field] = default

    @classmethod
    def default_among(cls, classes: Iterable[Obj]) -> str:
        """The name of the newest class that is marked as the default; empty if there is none."""
        marked = [one['metadata'] for one in classes if 'true' in map(annotations_of(one).get, cls.marks)]
        newest = max((m.get('creationTimestamp', '') for m in marked), default='')
        return min((m['name'] for m in marked if m.get('creationTimestamp', '') == newest), default='')


class DefaultStorageClass(_DefaultClass):
    name = 'DefaultStorageClass'
    resources = frozenset({('', 'persistentvolumeclaims')})
    classes = '/registry/storage.k8s.io/storageclasses/'
    marks = ('storageclass.kubernetes.io/is-default-class', 'storageclass.beta.kubernetes.io/is-default-class')
    field = 'storageClassName'
    old_annotation = 'volume.beta.kubernetes.io/storage-class'


class DefaultIngressClass(_DefaultClass):
    name = 'DefaultIngressClass'
    resources = frozenset({('networking.k8s.io', 'ingresses')})
    classes = '/registry/networking.k8s.io/ingressclasses/'
    marks = ('ingressclass.kubernetes.io/is-default-class',)
    field = 'ingressClassName'
    old_annotation = 'kubernetes.io/ingress.class'
