"""Namespace: a scope for names, whose deletion waits until its content is gone."""

from kapi.kinds.base import PlainStrategy, ensure_spec, fill_empty
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, text
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.metadata import STANDARD_FINALIZERS
from kcore.meta import gvk, names
from kcore.meta.objects import Obj, deleting, spec_of

FINALIZER = 'kubernetes'


class NamespaceStrategy(PlainStrategy):
    """The write strategy of Namespaces.

    `spec.finalizers` belongs to /finalize, and the name is repeated as a label so that selectors can use it.
    """

    name_check = staticmethod(names.dns_label)
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        name = obj['metadata'].get('name')
        if name:
            obj['metadata'].setdefault('labels', {})[names.NAME_LABEL] = name

    def prepare(self, new: Obj, old: Obj | None) -> None:
        if old is None:
            self.default(new)  # a generated name is known only now
            finalizers = ensure_spec(new).setdefault('finalizers', [])
            if FINALIZER not in finalizers:
                finalizers.append(FINALIZER)
            new['status'] = {'phase': 'Active'}
        else:
            ensure_spec(new)['finalizers'] = list(spec_of(old).get('finalizers') or [])

    def default_status(self, obj: Obj) -> None:
        self.default(obj)
        fill_empty(obj.setdefault('status', {}), phase='Active')

    def check(self, obj: Field) -> None:
        finalizers = obj['spec']['finalizers']
        for name in map(finalizers.holding, finalizers.value or ()):
            name.matches(names.label_key)
            if '/' not in name and name.value not in STANDARD_FINALIZERS:
                name.invalid('name is neither a standard finalizer name nor is it fully qualified')

    def check_status(self, status: Field) -> None:
        phase, timestamp = ('Terminating', 'not empty') if deleting(status.parent.value) else ('Active', 'empty')
        if status.get('phase') != phase:
            status['phase'].named('Phase').invalid(f"may only be '{phase}' if `deletionTimestamp` is {timestamp}")


KIND = Kind(
    resource=gvk.NAMESPACES,
    strategy=NamespaceStrategy(),
    short=('ns',),
    verbs=('create', 'delete', 'get', 'list', 'patch', 'update', 'watch'),
    subresources=(StatusSubresource(),),
    columns=(PrinterColumn('Status', text('status.phase'), description='Active or Terminating.'), AGE),
    selectable={'status.phase': 'status.phase'},
)
