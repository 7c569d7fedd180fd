"""FaultRules: refuses a rule that could have no effect, with the checks of `cluster.faults.add`."""

from collections.abc import Iterable

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.errors import Forbidden, InvalidObject
from kapi.faults.resource import FAULT_RULE_PREFIX, FAULTRULES, RULES_MAX, rule_of
from kapi.registry.broken import invalid
from kapi.registry.kind import Kind
from kapi.storage.cache import Cache
from kcore.meta.objects import spec_of


class FaultRuleCheck(Plugin):
    name = 'FaultRules'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({(FAULTRULES.group, FAULTRULES.plural)})

    def __init__(self, cache: Cache, kinds: Iterable[Kind]) -> None:
        self._cache = cache
        self._kinds = kinds

    async def validate(self, a: Attributes) -> None:
        if a.obj is None or (a.old is not None and spec_of(a.old) == spec_of(a.obj)):
            return
        if a.old is None and len(self._cache.resource(FAULT_RULE_PREFIX).entries) >= RULES_MAX:
            raise Forbidden.on(FAULTRULES, a.name, f'a cluster holds at most {RULES_MAX} fault rules')
        try:
            rule_of(a.obj).match.check_names(kind.resource for kind in self._kinds)
        except ValueError as e:
            raise InvalidObject(
                FAULTRULES.kind, FAULTRULES.group, a.name, [invalid('spec', 'object', str(e))]
            ) from None
