"""The roles and bindings that every cluster has, built from the tables in `roles/`.

A table's key is `name` for a ClusterRole and `namespace/name` for a Role. The fields of an entry:

    rules        the role's rules
    aggregated   the role collects the rules of the roles that name it in `aggregateTo`
    subjects     `Kind/name` of the subjects of the role's binding; service accounts are in kube-system
    binding      the name of that binding, if it is not the role's

Source: the objects that kube-apiserver 1.33.4 creates (`scripts/generators/upstream_defaults.py`).
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from importlib import resources

import yaml

from kcore.meta.objects import Obj

GROUP = 'rbac.authorization.k8s.io'
AGGREGATE = f'{GROUP}/aggregate-to-'
AUTOUPDATE = 'rbac.authorization.kubernetes.io/autoupdate'
METRICS_READER = 'system:aggregated-metrics-reader'
"""The name of a default role that the manifests of metrics-server also define."""
TABLES = ('kubernetes', 'controllers', 'kubeling')


@cache
def default_objects() -> tuple[Obj, ...]:
    """All roles and bindings, each with its `kind`. The objects are shared: do not change them."""
    entries: dict[str, Obj] = {}
    for table in TABLES:
        text = (resources.files('kapi.authz.roles') / f'{table}.yaml').read_bytes()
        for key, entry in yaml.load(text, yaml.CSafeLoader).items():
            entries.setdefault(key, {}).update(entry)
    return tuple(obj for key, entry in entries.items() for obj in _objects(key, entry))


def _objects(key: str, entry: Obj) -> Iterator[Obj]:
    namespace, _, name = key.rpartition('/')
    kind = 'Role' if namespace else 'ClusterRole'
    role: Obj = {'kind': kind, 'metadata': _metadata(namespace, name), 'rules': entry.get('rules', [])}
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
