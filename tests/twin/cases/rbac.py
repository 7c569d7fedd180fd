"""RBAC: the default roles, access reviews, and the words of a refusal."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.cases._objects import config_map, named
from tests.twin.session import Session

_RBAC = 'rbac.authorization.k8s.io'
_REVIEWS = 'authorization.k8s.io/v1'
_AS_USER = {'Impersonate-User': 'u'}


def _rule(verbs: str, resource: str, group: str = '', **more: Any) -> Obj:
    return {'verbs': verbs.split(), 'apiGroups': [group], 'resources': [resource], **more}


def _binding(role: str, name: str = 'a', kind: str = 'Role') -> Obj:
    return named(
        f'{_RBAC}/v1',
        'RoleBinding',
        name,
        roleRef={'apiGroup': _RBAC, 'kind': kind, 'name': role},
        subjects=[{'kind': 'User', 'name': 'u'}],
    )


def _review(**spec: Any) -> Obj:
    return {'apiVersion': _REVIEWS, 'kind': 'SubjectAccessReview', 'spec': spec}


def _grant(api: Session, *rules: Obj) -> None:
    api.given(named(f'{_RBAC}/v1', 'Role', rules=[_rule('list', 'podtemplates'), *rules]))
    api.given(_binding('a'))
    api.until(lambda: api.list(named('v1', 'PodTemplate'), headers=_AS_USER).ok)


def default_roles_have_the_same_rules(api: Session) -> None:
    names = (
        'cluster-admin',
        'system:aggregate-to-admin',
        'system:aggregate-to-edit',
        'system:aggregate-to-view',
        'system:basic-user',
        'system:discovery',
        'system:public-info-viewer',
        'system:monitoring',
        'system:auth-delegator',
        'system:node',
        'system:node-proxier',
        'system:kube-scheduler',
        'system:volume-scheduler',
        'system:kube-controller-manager',
    )
    for name in names:
        api.get(named(f'{_RBAC}/v1', 'ClusterRole', name))


def reviews_give_a_reason(api: Session) -> None:
    _grant(api, _rule('get', 'configmaps', resourceNames=['a']), _rule('*', '*/scale', 'apps'))
    api.given(_binding('none', 'dangling'))
    questions: tuple[Obj, ...] = (
        {'verb': 'get', 'resource': 'configmaps', 'name': 'a'},
        {'verb': 'get', 'resource': 'configmaps'},
        {},
        {'verb': 'patch', 'group': 'apps', 'resource': 'deployments', 'subresource': 'scale'},
        {'verb': 'list', 'resource': 'pods', 'fieldSelector': {}},
    )
    for question in questions:
        api.create(_review(user='u', resourceAttributes={'namespace': api.namespace, **question}))
    for groups in (['system:authenticated'], ['system:unauthenticated'], ['system:masters']):
        for path in ('/api', '/openapi', '/metrics'):  # two roles allow /healthz, and upstream names either
            api.create(_review(groups=groups, nonResourceAttributes={'verb': 'get', 'path': path}))
    for spec in ({}, {'user': 'u'}, {'user': 'u', 'resourceAttributes': {}, 'nonResourceAttributes': {}}):
        api.create(_review(**spec))
        api.create(_review(**spec) | {'kind': 'LocalSubjectAccessReview'})
        api.create(_review(**spec) | {'kind': 'SelfSubjectAccessReview'})
    api.create(_review(user='u', resourceAttributes={}) | {'metadata': {'name': 'a'}})
    api.create(_review() | {'kind': 'SelfSubjectRulesReview'})


def refusals_name_the_missing_right(api: Session) -> None:
    _grant(
        api, _rule('patch', 'configmaps'), _rule('update', 'leases', 'coordination.k8s.io'), _rule('create', '*', _RBAC)
    )
    for path in (
        '/metrics',
        '/api/v1/nodes',
        '/api/v1/nodes/a/status',
        f'/apis/apps/v1/namespaces/{api.namespace}/deployments/a',
    ):
        api.send('GET', path, headers=_AS_USER)
    api.apply(config_map(), headers=_AS_USER)
    api.update(named('coordination.k8s.io/v1', 'Lease'), headers=_AS_USER)
    api.create(named(f'{_RBAC}/v1', 'Role', 'b', rules=[_rule('get list', 'secrets')]), headers=_AS_USER)
    api.create(_binding('system:auth-delegator', 'b', 'ClusterRole'), headers=_AS_USER)
    api.create(_binding('none', 'b'), headers=_AS_USER)


def the_role_of_metrics_server_is_created(api: Session) -> None:
    rules = [_rule('get', 'pods', 'metrics.k8s.io')]
    for _ in range(2):
        api.create(named(f'{_RBAC}/v1', 'ClusterRole', 'system:aggregated-metrics-reader', rules=rules))
