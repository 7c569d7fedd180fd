"""Rules for the fields that select requests. Source: pkg/apis/admissionregistration/validation/validation.go."""

from kapi.kinds.base import put_defaults
from kapi.kinds.field import Field, unique
from kapi.kinds.rules import check_selector, check_wildcard
from kcore.meta import names
from kcore.meta.objects import Obj


def default_match(match: Obj | None) -> None:
    """Fill in the defaults of a webhook, or of the MatchResources of a policy or binding."""
    if match is not None:
        put_defaults(match, matchPolicy='Equivalent', namespaceSelector={}, objectSelector={})
        for key in ('rules', 'resourceRules', 'excludeResourceRules'):
            for rule in match.get(key) or ():
                put_defaults(rule, scope='*')


def check_match(match: Field, *, deletes: bool = True) -> None:
    """Validate the match policy, selectors and rules. Without `deletes`, DELETE requests cannot be selected."""
    match['matchPolicy'].one_of('Equivalent', 'Exact')
    for selector in match.present('namespaceSelector', 'objectSelector'):
        check_selector(selector)
    for rule in match.each('rules', 'resourceRules', 'excludeResourceRules'):
        _rule(rule)
        more = ('DELETE',) if deletes or rule.parent.key == 'excludeResourceRules' else ()
        for operation in rule['operations']:
            operation.one_of('*', 'CONNECT', 'CREATE', 'UPDATE', *more)


def _rule(rule: Field) -> None:
    for key, what in (('operations', 'operations'), ('apiGroups', 'API groups'), ('apiVersions', 'API versions')):
        rule[key].require()
        check_wildcard(rule[key], what)
    for item in rule.each('apiVersions', 'resources'):
        item.require()
    if rule['resources'].require():
        _resources(rule['resources'])
    rule['scope'].one_of('*', 'Cluster', 'Namespaced')
    unique(rule['resourceNames'])
    for name in rule['resourceNames']:
        name.matches(names.path_segment)


def _resources(resources: Field) -> None:
    """Validate a rule's `resources`.

    Upstream refuses an entry that an earlier wildcard covers, but not one that a later wildcard covers.
    """
    seen: set[str] = set()
    last_plain = ''
    for item in resources:
        resource, slash, subresource = item.text.partition('/')
        if slash:
            for wildcard in sorted(seen & {f'{resource}/*', f'*/{subresource}'}):
                item.invalid(f"if '{wildcard}' is present, must not specify {item.text}")
        else:
            last_plain = resource
        seen.add(item.text)
    if '*/*' in seen and len(resources) > 1:
        resources.invalid("if '*/*' is present, must not specify other resources")
    if '*' in seen and last_plain != '*':
        resources.invalid("if '*' is present, must not specify other resources without subresources")
