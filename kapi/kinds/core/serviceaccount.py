"""ServiceAccount: an identity for processes in pods."""

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, count_of
from kapi.registry.kind import Kind, PrinterColumn
from kcore.features import ungated
from kcore.meta import gvk
from kcore.meta.objects import Obj


class ServiceAccountStrategy(PlainStrategy):
    returns_deleted_object = True

    def prepare(self, new: Obj, old: Obj | None) -> None:
        if 'secrets' in new:
            new['secrets'] = [{'name': ref['name']} if 'name' in ref else {} for ref in new['secrets']]

    def warn(self, obj: Field) -> None:
        note = obj['metadata']['annotations'].entry('kubernetes.io/enforce-mountable-secrets')
        if note.given and note.old is None:
            note.warn('deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets')


KIND = Kind(
    resource=gvk.SERVICEACCOUNTS,
    strategy=ServiceAccountStrategy(),
    short=('sa',),
    columns=(
        PrinterColumn(
            'Secrets',
            count_of('secrets'),
            description='Number of secrets it may use.',
            until=ungated.NO_SECRETS_COLUMN,
        ),
        AGE,
    ),
)
