"""The roles and bindings that every cluster has, built from the tables in `roles/`.

A table's key is `name` for a ClusterRole and `namespace/name` for a Role. The fields of an entry:

    rules        the role's rules
    aggregated   the role collects the rules of the roles that name it in `aggregateTo`
    subjects     `Kind/name` of the subjects of the role's binding; service accounts are in kube-system
    binding      the name of that binding, if it is not the role's

An entry or a rule may have `if: GATE` or `unless: GATE`, and a word in a rule's lists may end in `if GATE` or
`unless GATE`. Source: plugin/pkg/auth/authorizer/rbac/bootstrappolicy.
"""

import re
from collections.abc import Iterator
from functools import cache
from importlib import resources

import yaml

from kcore.features.gates import Gates
from kcore.meta.objects import Obj

GROUP = 'rbac.authorization.k8s.io'
AGGREGATE = f'{GROUP}/aggregate-to-'
AUTOUPDATE = 'rbac.authorization.kubernetes.io/autoupdate'
METRICS_READER = 'system:aggregated-metrics-reader'
"""The name of a default role that the manifests of metrics-server also define."""
TABLES = ('kubernetes', 'controllers', 'kubeling')
_CONDITIONAL = re.compile(r'(\S+) (if|unless) (.+)')


@cache
def default_objects(gates: Gates) -> tuple[Obj, ...]:
    """All roles and bindings, each with its `kind`. The objects are shared: do not change them."""
    entries = [(key, entry) for key, entry in _entries().items() if _holds(entry, gates)]
    return tuple(obj for key, entry in entries for obj in _objects(key, entry, gates))


def default_rules(role: str, gates: Gates) -> list[Obj]:
    """The rules that a role has by default, by its key in the tables."""
    return [_rule(row, gates) for row in _entries()[role].get('rules', ()) if _holds(row, gates)]


@cache
def _entries() -> dict[str, Obj]:
    entries: dict[str, Obj] = {}
    for table in TABLES:
        text = (resources.files('kapi.authz.roles') / f'{table}.yaml').read_bytes()
        for key, entry in yaml.load(text, yaml.CSafeLoader).items():
            entries.setdefault(key, {}).update(entry)
    return entries


def _holds(row: Obj, gates: Gates) -> bool:
    return ('if' not in row or gates.is_enabled(row['if'])) and not (
        'unless' in row and gates.is_enabled(row['unless'])
    )


def _rule(row: Obj, gates: Gates) -> Obj:
    return {key: [*_words(words, gates)] for key, words in row.items() if key not in {'if', 'unless'}}


def _words(words: list[str], gates: Gates) -> Iterator[str]:
    for word in words:
        found = _CONDITIONAL.fullmatch(word)
        if not found:
            yield word
        elif _holds({found[2]: found[3]}, gates):
            yield found[1]


def _objects(key: str, entry: Obj, gates: Gates) -> Iterator[Obj]:
    namespace, _, name = key.rpartition('/')
    kind = 'Role' if namespace else 'ClusterRole'
    role: Obj = {'kind': kind, 'metadata': _metadata(namespace, name), 'rules': default_rules(key, gates)}
    role['metadata']['labels'] |= {AGGREGATE + target: 'true' for target in entry.get('aggregateTo', ())}
    if entry.get('aggregated'):
        role['aggregationRule'] = {'clusterRoleSelectors': [{'matchLabels': {AGGREGATE + name: 'true'}}]}
    yield role
    if 'subjects' in entry:
        yield {
            'kind': f'{kind}Binding',
            'metadata': _metadata(namespace, entry.get('binding', name)),
            'roleRef': {'apiGroup': GROUP, 'kind': kind, 'name': name},
            'subjects': [_subject(*subject.split('/')) for subject in entry['subjects']],
        }


def _metadata(namespace: str, name: str) -> Obj:
    meta = {
        'name': name,
        'labels': {'kubernetes.io/bootstrapping': 'rbac-defaults'},
        'annotations': {AUTOUPDATE: 'true'},
    }
    return meta | {'namespace': namespace} if namespace else meta


def _subject(kind: str, name: str) -> Obj:
    scope = {'namespace': 'kube-system'} if kind == 'ServiceAccount' else {'apiGroup': GROUP}
    return {'kind': kind, 'name': name, **scope}
