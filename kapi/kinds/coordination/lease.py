"""Lease: who holds something, and until when; node heartbeats and leader election live on it."""

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, text
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta import gvk


class LeaseStrategy(PlainStrategy):
    rechecks_name = False
    create_on_update = True
    unconditional_update = False

    def check(self, obj: Field) -> None:
        obj['spec']['leaseDurationSeconds'].at_least(1, 'must be greater than 0')
        obj['spec'].not_negative('leaseTransitions')


KIND = Kind(
    resource=gvk.LEASES,
    strategy=LeaseStrategy(),
    columns=(PrinterColumn('Holder', text('spec.holderIdentity'), description='Who holds it now.'), AGE),
)
