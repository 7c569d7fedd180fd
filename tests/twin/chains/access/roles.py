"""Draws roles and bindings, and what their users ask for: requests, reviews, impersonation and further roles."""

from collections.abc import Iterator
from dataclasses import replace
from urllib.parse import urlencode

from kcore.meta.objects import Obj
from tests.twin.chains.access import logins
from tests.twin.chains.access.case import ABSENT, ADMIN, REVIEWS, SPACE, WHO_AM_I, Case, as_user, named
from tests.twin.chains.access.settings import ACCESS_HOOKS
from tests.twin.chains.dice import Dice

GROUP = 'rbac.authorization.k8s.io'
RBAC = f'/apis/{GROUP}/v1'
USERS = ('ada', 'bob', 'cy', f'system:serviceaccount:{SPACE}:app')
GROUPS = ('dev', 'ops', 'qa')
VERBS = ('get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection')
RESOURCES = (
    'pods',
    'secrets',
    'configmaps',
    'namespaces',
    'pods/status',
    'pods/log',
    'pods/exec',
    'deployments',
    'deployments/scale',
)
PATHS = ('/metrics/slis', '/livez/ping', '/livez', '/version', '/apis/apps', '/api/', '/other', '/other/a')
FIELDS = (
    'metadata.name=a',
    'metadata.name==b',
    'metadata.name!=a',
    'metadata.name=b,metadata.name=a',
    'metadata.name',
    'metadata.name=..',
)
LABELS = ('app=web', 'tier in (b,a),!old', 'app,n>1', 'app!=db', '(')
ROLES = 6
"""How many Roles, and how many ClusterRoles, a seed has."""


def objects(dice: Dice) -> Iterator[tuple[str, Obj]]:
    """The roles and bindings, each with the path of its collection."""
    for number in range(ROLES):
        for is_local in (True, False):
            rules = [_rule(dice, is_local=is_local) for _ in range(dice.randint(1, 4))]
            yield _collection('roles', is_local=is_local), named(f'r{number}', rules=rules)
            yield _collection('rolebindings', is_local=is_local), _binding(dice, f'b{number}', is_local=is_local)
    writes = ['create', 'update', 'patch']
    yield from granted('authors', [{'verbs': writes, 'apiGroups': [GROUP], 'resources': ['*']}])
    for group, verbs, names in (('escalators', ['escalate', 'bind'], ['new', 'r0']), ('actors', ['impersonate'], [])):
        yield from granted(group, [{'verbs': verbs, 'apiGroups': ['*'], 'resources': ['*'], 'resourceNames': names}])
    parts = dice.some(['groups', 'serviceaccounts', 'uids', 'userextras/scope'], 2, 3)
    rule = {'verbs': ['impersonate'], 'apiGroups': ['', 'authentication.k8s.io'], 'resources': ['users', *parts]}
    yield from granted('extras', [rule | {'resourceNames': ['ada', 'bob', 'app', 'dev', '7', 'x']}])


def granted(group: str, rules: list[Obj]) -> Iterator[tuple[str, Obj]]:
    """A ClusterRole with these rules, and its binding to a group."""
    subjects = [{'kind': 'Group', 'name': group}]
    yield f'{RBAC}/clusterroles', named(group, rules=rules)
    yield f'{RBAC}/clusterrolebindings', named(group, roleRef={'kind': 'ClusterRole', 'name': group}, subjects=subjects)


def _collection(plural: str, *, is_local: bool) -> str:
    return f'{RBAC}/namespaces/{SPACE}/{plural}' if is_local else f'{RBAC}/cluster{plural}'


def _rule(dice: Dice, *, is_local: bool) -> Obj:
    if not is_local and dice.chance(0.25):
        paths = dice.some([*PATHS, '*', '/other/*', '/live*', '/oth**'], 1)
        return {'verbs': dice.some(['get', 'head', 'post', '*'], 1), 'nonResourceURLs': paths}
    return {
        'verbs': dice.some([*VERBS, '*'], 1, 4),
        'apiGroups': dice.some(['', 'apps', '*'], 1),
        'resources': dice.some([*RESOURCES, '*', '*/scale', '*/status', 'pods/*'], 1, 3),
        'resourceNames': dice.mostly([], ['a'], ['a', 'b'], ['*'], [''], [SPACE], rate=0.35),
    }


def _binding(dice: Dice, name: str, *, is_local: bool) -> Obj:
    subjects = [
        *({'kind': 'User', 'name': user} for user in USERS),
        *({'kind': 'Group', 'name': group} for group in GROUPS),
        {'kind': 'ServiceAccount', 'name': 'app', 'namespace': ABSENT if is_local else SPACE},
    ]
    ref = {'kind': dice.one('Role', 'ClusterRole') if is_local else 'ClusterRole', 'name': f'r{dice.randrange(ROLES)}'}
    # Only one role is missing, because upstream lists several in a random order.
    ref = dice.mostly(ref, {'kind': 'ClusterRole', 'name': 'gone'}, rate=0.1)
    return named(name, roleRef=ref, subjects=dice.some(subjects, 1, 3))


def request(dice: Dice) -> Case:
    """A request about objects that do not exist, so that nothing but its authorization is compared."""
    user = dice.one(*USERS), dice.some(GROUPS)
    if dice.chance(0.15):
        return as_user(*user, dice.mostly('GET', 'HEAD'), dice.one(*PATHS))
    plural, _, subresource = dice.one(*RESOURCES).partition('/')
    name = dice.one('a', 'b') if subresource or dice.chance(0.4) else ''
    method = dice.mostly(dice.one('GET', 'GET', 'DELETE', 'PATCH' if name else 'GET'), 'HEAD', 'OPTIONS', rate=0.08)
    namespace = dice.mostly(SPACE, 'default', SPACE if name else '', rate=0.3) if plural != 'namespaces' else ''
    parts = [
        '/apis/apps/v1' if plural == 'deployments' else '/api/v1',
        dice.mostly('', 'watch', 'watch', 'proxy', rate=0.1),
        namespace and f'namespaces/{namespace}',
        *(plural, name, subresource),
    ]
    options = [('fieldSelector', dice.one(*FIELDS)), ('labelSelector', dice.one(*LABELS))]
    if method == 'GET' and not name:
        options.append(dice.one(('watch', '1'), ('watch', 'False'), ('limit', 'x')))
    target = f'{"/".join(filter(None, parts))}?{urlencode(dice.some(options))}'.removesuffix('?')
    return as_user(*user, method, target, {} if method == 'PATCH' else None)


def review(dice: Dice) -> Case:
    user = dice.one(*USERS)
    groups = dice.some(GROUPS)
    resource, _, subresource = dice.mostly(dice.one(*RESOURCES), '*', '').partition('/')
    requirement = {'key': 'app', 'operator': dice.one('In', 'NotIn', 'Near'), 'values': dice.some(['b', 'a'], 1)}
    attributes = {
        'verb': dice.mostly(dice.one(*VERBS), '*', 'GET', ''),
        'group': dice.mostly('', 'apps', '*', rate=0.3),
        'version': dice.one(ABSENT, 'v1'),
        'resource': resource,
        'subresource': subresource,
        'namespace': dice.mostly(SPACE, 'default', '', rate=0.3),
        'name': dice.one('', 'a', 'b', '*'),
        'fieldSelector': dice.mostly(ABSENT, {'rawSelector': dice.one(*FIELDS)}, {'requirements': [requirement]}),
        'labelSelector': dice.mostly(ABSENT, {'rawSelector': dice.one(*LABELS)}, {'requirements': [requirement]}),
    }
    path = {'verb': dice.one('get', 'post', '*'), 'path': dice.one(*PATHS, '', '*')}
    spec = dice.mostly({'resourceAttributes': attributes}, {'nonResourceAttributes': path})
    if dice.chance(0.3):
        return as_user(user, groups, 'POST', f'{REVIEWS}/selfsubjectaccessreviews', {'spec': spec})
    is_local = 'resourceAttributes' in spec and attributes['namespace'] == SPACE and dice.chance(0.3)
    scope = f'namespaces/{SPACE}/local' if is_local else ''
    spec |= {'user': user, 'groups': groups, **dice.mostly({}, {'uid': '7'}, {'extra': {'scope': ['x']}})}
    return Case('POST', f'{REVIEWS}/{scope}subjectaccessreviews', {'spec': spec}, certificate=ADMIN)


def rules_review(dice: Dice) -> Case:
    groups = dice.some([*GROUPS, 'system:nodes', 'system:masters'], most=3)
    body = {'spec': {'namespace': dice.mostly(SPACE, 'default', '')}}
    return as_user(dice.one(*USERS, 'system:node:n1'), groups, 'POST', f'{REVIEWS}/selfsubjectrulesreviews', body)


def impersonation(dice: Dice) -> Case:
    case = as_user(dice.one(*USERS), dice.some(['actors', 'extras', 'dev'], 1), 'POST', WHO_AM_I, {})
    key = dice.one('Scope', 'scope', 'example.com%2Fa', '%41', '%41%zz')  # Upstream checks several in a random order.
    users = dice.some([*logins.NAMES, 'system:serviceaccount:A:b', ''], dice.mostly(1, 0), dice.mostly(1, 2))
    headers = [
        *(('Impersonate-User', name) for name in users),
        *(('Impersonate-Group', group) for group in dice.some([*logins.GROUPS, 'dev', ''])),
        *(('Impersonate-Uid', uid) for uid in dice.some(['7', ''], most=1)),
        *((f'Impersonate-Extra-{key}', value) for value in dice.mostly([], ['x'], ['x', 'y'], [''], rate=0.4)),
    ]
    return replace(case, headers=[*case.headers, *headers])


def escalation(dice: Dice) -> Case:
    is_local = dice.chance(0.5)
    if dice.chance(0.6):
        name = dice.one('new', 'other', 'r0', 'r1')
        path = _collection('roles', is_local=is_local)
        body = named(name, rules=[_rule(dice, is_local=is_local) for _ in range(dice.randrange(3))])
        if not is_local and dice.chance(0.2):
            body['aggregationRule'] = {'clusterRoleSelectors': [{'matchLabels': {'a': 'b'}}]}
    else:
        name = 'new'
        path = _collection('rolebindings', is_local=is_local)
        body = _binding(dice, name, is_local=is_local)
    method = dice.one('PUT', 'PATCH' if name in {'r0', 'r1'} else 'POST')
    groups = ['authors', *dice.some([*GROUPS, 'escalators'], most=4)]
    return as_user(dice.one(*USERS), groups, method, path if method == 'POST' else f'{path}/{name}', body)


def with_opinions(dice: Dice) -> Case:
    """Another case, in which the authorization webhooks have an opinion, or fail."""
    case: Case = dice.one(request, request, review, review, impersonation, escalation)(dice)
    return replace(case, responses={hook: logins.response(dice, _status(dice)) for hook in ACCESS_HOOKS})


def _status(dice: Dice) -> Obj:
    return {
        dice.mostly('allowed', 'Allowed', rate=0.05): dice.mostly(dice.chance(0.5), 'true', 1, None, ABSENT),
        'denied': dice.mostly(ABSENT, True, True, True, False, 'false', rate=0.35),
        'reason': dice.mostly(dice.one(ABSENT, 'by <policy>'), 7, rate=0.04),
        'evaluationError': dice.mostly(ABSENT, 'partly', 'partly', []),
    }
