"""DefaultStorageClass and DefaultIngressClass: an object that names no class gets the newest default class.

Source: plugin/pkg/admission/storage/storageclass/setdefault, plugin/pkg/admission/network/defaultingressclass.
"""

from __future__ import annotations

from typing import ClassVar

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.storage.cache import Cache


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
        marked = [
            e.obj['metadata']
            for e in self._cache.resource(self.classes).select(self.classes)
            if any((e.obj['metadata'].get('annotations') or {}).get(m) == 'true' for m in self.marks)
        ]
        if marked:
            newest = max(m.get('creationTimestamp', '') for m in marked)
            spec[self.field] = min(m['name'] for m in marked if m.get('creationTimestamp', '') == newest)


class DefaultStorageClass(_DefaultClass):
    name = 'DefaultStorageClass'
    about = frozenset({('', 'persistentvolumeclaims')})
    classes = '/registry/storage.k8s.io/storageclasses/'
    marks = ('storageclass.kubernetes.io/is-default-class', 'storageclass.beta.kubernetes.io/is-default-class')
    field = 'storageClassName'
    old_annotation = 'volume.beta.kubernetes.io/storage-class'


class DefaultIngressClass(_DefaultClass):
    name = 'DefaultIngressClass'
    about = frozenset({('networking.k8s.io', 'ingresses')})
    classes = '/registry/networking.k8s.io/ingressclasses/'
    marks = ('ingressclass.kubernetes.io/is-default-class',)
    field = 'ingressClassName'
    old_annotation = 'kubernetes.io/ingress.class'
