"""Rules for tolerations, affinity and topology spread. Source: pkg/apis/core/validation/validation.go."""

from collections import Counter
from collections.abc import Iterator

from kapi.kinds.field import Field, Root, repeated
from kapi.kinds.rules import check_requirement, check_selector
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import names
from kcore.meta.objects import Obj, labels_of

EFFECTS = ('NoSchedule', 'PreferNoSchedule', 'NoExecute')
REQUIRED = 'requiredDuringSchedulingIgnoredDuringExecution'
PREFERRED = 'preferredDuringSchedulingIgnoredDuringExecution'
_MERGED_SPREAD = 'MatchLabelKeysInPodTopologySpreadSelectorMerge'
_IN_SELECTOR = 'exists in both matchLabelKeys and labelSelector'
_NO_SELECTOR = 'must not be specified when labelSelector is not set'


def check_tolerations(tolerations: Field) -> None:
    for toleration in tolerations:
        given = toleration.value
        key = given.get('key')
        operator = given.get('operator')
        value = given.get('value')
        if key:
            toleration.has_name('key', names.label_key)
        elif operator != 'Exists':
            why = 'operator must be Exists when `key` is empty, which means "match all values and all keys"'
            toleration['operator'].invalid(why)
        if operator == 'Exists':
            if value:
                toleration['operator'].holding(value).invalid("value must be empty when `operator` is 'Exists'")
        elif operator in {'Lt', 'Gt'} and toleration.gates.is_enabled(ungated.TOLERATION_ERRORS_LIST_LT_GT):
            toleration['operator'].unsupported('Equal', 'Exists', 'Lt', 'Gt')  # their gate is closed
        elif operator and operator != 'Equal':
            toleration['operator'].unsupported('Equal', 'Exists')
        else:
            complaints = names.label_value(value or '')
            if complaints:
                toleration['operator'].holding(value).invalid(';'.join(complaints))
        if given.get('effect') != 'NoExecute':
            if 'tolerationSeconds' in given:
                toleration['effect'].invalid("effect must be 'NoExecute' when `tolerationSeconds` is set")
            if given.get('effect'):
                toleration.has_choice('effect', EFFECTS)


def pod_affinity_terms(affinity: Field) -> Iterator[Field]:
    for side in affinity.present('podAffinity', 'podAntiAffinity'):
        yield from side[REQUIRED]
        yield from (weighted['podAffinityTerm'] for weighted in side[PREFERRED])


def check_affinity(affinity: Field) -> None:
    for selector in affinity['nodeAffinity'].present(REQUIRED):
        check_node_selector(selector)
    for side in affinity.present('nodeAffinity', 'podAffinity', 'podAntiAffinity'):
        for weighted in side[PREFERRED]:
            weighted['weight'].holding(weighted['weight'].number).between(1, 100, 'must be in the range 1-100')
            _node_term(weighted['preference'])
    for term in pod_affinity_terms(affinity):
        _pod_term(term)


def check_node_selector(selector: Field) -> None:
    selector['nodeSelectorTerms'].require('must have at least one node selector term')
    for term in selector['nodeSelectorTerms']:
        _node_term(term)
        for requirement in term['matchExpressions']:
            for value in requirement['values']:
                value.matches(names.label_value)


def _node_term(term: Field) -> None:
    for requirement in term['matchExpressions']:
        check_requirement(requirement, numeric=True)
    for requirement in term['matchFields']:
        values = requirement['values']
        if requirement.get('operator') not in {'In', 'NotIn'}:
            requirement['operator'].invalid('not a valid selector operator')
        elif len(values) != 1:
            values.required("must be only one value when `operator` is 'In' or 'NotIn' for node field selector")
        if requirement.get('key') != 'metadata.name':
            requirement['key'].invalid('not a valid field selector key')
        else:
            for value in values:
                value.matches(names.dns_subdomain)


def _pod_term(term: Field) -> None:
    check_selector(term['labelSelector'])
    check_selector(term['namespaceSelector'])
    for namespace in term['namespaces']:
        term['namespace'].holding(namespace.value).matches(names.dns_label)
    _label_keys(term)
    term['topologyKey'].require('can not be empty')
    term['topologyKey'].matches(names.label_key)


def _label_keys(term: Field) -> None:
    selector = term['labelSelector']
    for keys in term.filled('matchLabelKeys', 'mismatchLabelKeys'):
        if not selector.given:
            keys.forbidden(_NO_SELECTOR)
        for key in keys if selector.given else ():
            key.matches(names.label_key)
    mismatched = set(term.get('mismatchLabelKeys') or ())
    uses = _uses(selector)
    for key in term['matchLabelKeys']:
        if uses[key.value] > 1:  # `merge_label_keys` has added one use
            Field(key.value, term, key.key).invalid(_IN_SELECTOR)
        if key.value in mismatched:
            key.invalid('exists in both matchLabelKeys and mismatchLabelKeys')


def _uses(selector: Field) -> Counter[str]:
    """How often a selector names each key."""
    return Counter([*(selector.get('matchLabels') or ()), *(e.get('key') for e in selector['matchExpressions'])])


def merge_label_keys(pod: Obj, gates: Gates) -> None:
    """Turn the label keys of a new pod's terms into requirements. Source: pkg/registry/core/pod/strategy.go."""
    labels = labels_of(pod)
    spec = Root(pod)['spec']
    spread = spec['topologySpreadConstraints'] if gates.is_enabled(_MERGED_SPREAD) else ()
    for term in (*pod_affinity_terms(spec['affinity']), *spread):
        for key in term.each('matchLabelKeys', 'mismatchLabelKeys'):
            if key.value in labels and 'labelSelector' in term:
                operator = 'In' if key.parent.key == 'matchLabelKeys' else 'NotIn'
                requirement = {'key': key.value, 'operator': operator, 'values': [labels[key.value]]}
                term.get('labelSelector').setdefault('matchExpressions', []).append(requirement)


def _unmerged_label_keys(constraint: Field) -> None:
    keys = constraint['matchLabelKeys']
    uses = _uses(constraint['labelSelector'])
    if keys and 'labelSelector' not in constraint:
        keys.forbidden(_NO_SELECTOR)
    for key in keys:
        key.matches(names.label_key)
        if uses[key.value]:
            key.invalid(_IN_SELECTOR)


def check_spread(constraints: Field) -> None:
    for constraint in constraints:
        constraint['maxSkew'].positive()
        action = constraint['whenUnsatisfiable']
        action.exactly('DoNotSchedule', 'ScheduleAnyway')
        for domains in constraint.present('minDomains'):
            domains.positive()
            if action.value != 'DoNotSchedule':
                domains.invalid(f'can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action.text}')
        for policy in constraint.present('nodeAffinityPolicy', 'nodeTaintsPolicy'):
            policy.one_of('Honor', 'Ignore')
        check_selector(constraint['labelSelector'])
        constraint['topologyKey'].require('can not be empty')
        (_label_keys if constraint.gates.is_enabled(_MERGED_SPREAD) else _unmerged_label_keys)(constraint)
    for constraint in repeated(reversed(list(constraints)), 'topologyKey', 'whenUnsatisfiable'):
        pair = f'{{{constraint["topologyKey"].text}, {constraint["whenUnsatisfiable"].text}}}'
        constraint['{topologyKey, whenUnsatisfiable}'].holding(pair).duplicate()
