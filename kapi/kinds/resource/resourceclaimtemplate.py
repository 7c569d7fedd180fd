"""ResourceClaimTemplate: the claim that each pod gets for itself."""

from kapi.kinds.base import PlainStrategy, ensure_spec
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE
from kapi.kinds.resource import claim_spec
from kapi.kinds.resource.rules import has_long_selectors
from kapi.kinds.rules import check_claim_template_metadata
from kapi.registry.kind import Kind
from kcore.meta.devices import RESOURCECLAIMTEMPLATES
from kcore.meta.objects import Obj


class ResourceClaimTemplateStrategy(PlainStrategy):
    returns_deleted_object = True

    def default(self, obj: Obj) -> None:
        claim_spec.default_spec(ensure_spec(obj).get('spec'))

    def is_slow_to_validate(self, obj: Obj) -> bool:
        return has_long_selectors(obj)

    def check(self, obj: Field) -> None:
        check_claim_template_metadata(obj['spec']['metadata'])
        claim_spec.check_spec(obj['spec']['spec'])

    def check_update(self, obj: Field) -> None:
        obj.immutable('spec')


KIND = Kind(
    resource=RESOURCECLAIMTEMPLATES,
    strategy=ResourceClaimTemplateStrategy(),
    gate='DynamicResourceAllocation',
    columns=(AGE,),
)
