"""Rules cover other rules exactly if they allow every request that those allow."""

import random
from itertools import product

from kapi.authz.rules import PolicyRule, uncovered_rules

CASES = 3_000
# Each dimension of the requests has a value that no rule names, which only a wildcard matches.
VERBS = ('get', 'delete', 'other')
GROUPS = ('', 'apps', 'other')
NAMES = ('web', 'db', '*', 'other')
RESOURCES = {
    'pods': {'pods'},
    'pods/log': {'pods/log'},
    'jobs': {'jobs'},
    '*/log': {'pods/log', 'other/log'},
    '*': {'pods', 'pods/log', 'jobs', 'other/log', 'other'},
}
"""The resources that each pattern stands for."""
PATHS = {
    '/logs': {'/logs'},
    '/logs/a': {'/logs/a'},
    '/logs/*': {'/logs/a', '/logs/other'},
    '*': {'/logs', '/logs/a', '/logs/other', '/other'},
}
"""The paths that each pattern stands for."""


def requests_of(rules):
    """All requests that the rules allow, by the documentation of RBAC. A `*` among the names is no wildcard."""
    found = set()
    for rule in rules:
        verbs = VERBS if '*' in rule.verbs else rule.verbs
        groups = GROUPS if '*' in rule.groups else rule.groups
        resources = [resource for pattern in rule.resources for resource in RESOURCES[pattern]]
        found.update(product(verbs, groups, resources, rule.names or NAMES))
        found.update(product(verbs, [path for pattern in rule.paths for path in PATHS[pattern]]))
    return found


def random_rule(rng):
    def some(*values, least=1):
        return tuple(rng.sample(values, rng.randint(least, 2)))

    verbs = some('get', 'delete', '*')
    if rng.random() < 0.25:
        return PolicyRule(verbs, paths=some(*PATHS))
    return PolicyRule(verbs, some('', 'apps', '*'), some(*RESOURCES), some('web', 'db', '*', least=0))


def test_the_uncovered_rules_are_wanted_and_have_all_that_is_wanted_but_not_held():
    rng = random.Random(1)
    covered = 0
    for _ in range(CASES):
        wanted = [random_rule(rng) for _ in range(rng.randint(1, 2))]
        held = [random_rule(rng) for _ in range(rng.randint(0, 5))]
        missing = list(uncovered_rules(wanted, held))
        allowed = requests_of(held)
        assert requests_of(wanted) - allowed <= requests_of(missing) <= requests_of(wanted), (wanted, held)
        assert [part for part in missing if requests_of([part]) <= allowed] == [], held
        covered += not missing
    assert CASES / 10 < covered < CASES / 2, 'both outcomes must be frequent'
