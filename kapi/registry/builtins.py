"""The write rules for replacing a built-in object by a user's own, and for restoring the built-in one.

Neither removes the object. So the custom resources of a definition stay, and are served all the time.

A create replaces an untouched built-in object, except for its uid and status, if the user may also update it. Watchers
see both exchanges as MODIFIED. `kapi.server.handlers.builtins` makes them, and `kapi.server.helm` hides the object from
Helm.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from kapi import addons
from kapi.registry import metadata
from kapi.registry.kind import Kind
from kapi.registry.normal import normalise
from kapi.registry.strategy import Invalid
from kapi.registry.write import MAIN_RESOURCE_RULES, UpdateRules, WriteContext
from kcore.meta.objects import Obj, annotations_of, spec_of

OF_MANIFESTS = (
    'kubectl.kubernetes.io/last-applied-configuration',
    'meta.helm.sh/release-name',
    addons.REPLACES_ANNOTATION,
)
"""Annotations which show that a write brings a whole manifest, and is no edit."""
CLASSES = frozenset(
    {
        'csidrivers.storage.k8s.io',
        'gatewayclasses.gateway.networking.k8s.io',
        'ingressclasses.networking.k8s.io',
        'storageclasses.storage.k8s.io',
    }
)
"""The resources whose immutable fields may differ between a built-in object and its replacement."""


@dataclass(frozen=True, slots=True)
class ReplacementRules(UpdateRules):
    identity: tuple[str, datetime] | None = None
    """The new uid and creation time of the replacing object. They show a client that the old object is gone."""

    def shape(self, kind: Kind, new: Obj, old: Obj) -> Obj:
        return MAIN_RESOURCE_RULES.shape(kind, new, old)

    def check(self, kind: Kind, new: Obj, old: Obj) -> Iterable[Invalid]:
        if self.identity:
            metadata.stamp_new(new, *self.identity)
        if kind.resource.qualified in CLASSES:
            normalise(kind, new, old)
            if kind.strategy.generation:
                metadata.bump_generation(new, old)
            return kind.strategy.validate(new, None)
        if kind.resource.qualified == 'customresourcedefinitions.apiextensions.k8s.io':
            # Objects that are stored in a version which the definition lacks are served under the new versions' names.
            names = [v.get('name') for v in spec_of(new).get('versions') or ()]
            status = new['status']
            new['status'] = status | {'storedVersions': [v for v in status['storedVersions'] if v in names]}
        return MAIN_RESOURCE_RULES.check(kind, new, old)


def rules_for(new: Obj, old: Obj, write: WriteContext) -> UpdateRules:
    """Choose the rules of an update. An object that replaces a built-in one gets an annotation, and later keeps it."""
    if write.rules is not MAIN_RESOURCE_RULES:
        return write.rules
    notes = annotations_of(new)
    before = annotations_of(old)
    mark = before.get(addons.REPLACES_ANNOTATION)
    if mark:
        new['metadata']['annotations'] = {**notes, addons.REPLACES_ANNOTATION: mark}
    elif addons.is_built_in(old) and (write.operation == 'Apply' or any(key in notes for key in OF_MANIFESTS)):
        was_default = any(key.endswith(addons.DEFAULT_MARK) and value == 'true' for key, value in before.items())
        new['metadata']['annotations'] = {**notes, addons.REPLACES_ANNOTATION: 'default' if was_default else 'true'}
        return ReplacementRules()
    return MAIN_RESOURCE_RULES
