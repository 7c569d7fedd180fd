"""The FaultRule resource. Its schema is in kapi/addons/faults.yaml."""

from kapi.faults.rule import FaultRule, MatchedRequest, RequestMatch
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, spec_of
from kcore.meta.times import parse_duration

FAULTRULES = Resource('testing.kubeling.dev', 'v1', 'faultrules', 'FaultRule', namespaced=False)
FAULT_RULE_PREFIX = f'/registry/{FAULTRULES.group}/{FAULTRULES.plural}/'
RULES_MAX = 100
"""The most FaultRules of a cluster. Each request is compared with each rule."""
_PLAIN_FIELDS = ('status', 'applied', 'watch', 'probability', 'skip', 'count', 'effective', 'conflict', 'revision')


def manages_rules(request: MatchedRequest) -> bool:
    return (request.info.group, request.info.plural) == (FAULTRULES.group, FAULTRULES.plural)


def rule_of(obj: Obj) -> FaultRule:
    """Parse a FaultRule object.

    Raises ValueError: the CRD can be edited, so the types of the fields are not certain.
    """
    spec = spec_of(obj)
    try:
        match = spec['match']
        verbs, resources = (tuple(map(str, match.get(key, ()))) for key in ('verbs', 'resources'))
        patterns = (str(match.get(key, '')) for key in ('namespace', 'name', 'user', 'userAgent'))
        return FaultRule(
            RequestMatch(verbs, resources, *patterns),
            delay_s=parse_duration(spec.get('delay', '0')).total_seconds(),
            **{key: spec[key] for key in _PLAIN_FIELDS if key in spec},
        )
    except (AttributeError, KeyError, OverflowError, TypeError) as e:
        raise ValueError(f'a field is missing, too large or of the wrong type: {e}') from None
