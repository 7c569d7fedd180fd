"""`kctl create serviceaccount`, `role`, `clusterrole`, `rolebinding` and `clusterrolebinding`.

Source: kubectl pkg/cmd/create/create_role.go, create_clusterrole.go, create_rolebinding.go.
"""

from collections.abc import Callable, Sequence
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.grants import RBAC_GROUP
from kcore.meta.gvk import SERVICEACCOUNTS, Resource
from kcore.meta.objects import Obj
from kctl.verbs.create.form import Request, form
from kctl.verbs.lib import flags, subjects, values
from kctl.verbs.lib.session import Session, warn

SPECIAL_VERBS = {
    'use': ('podsecuritypolicies.policy', 'podsecuritypolicies.extensions'),
    'bind': (f'roles.{RBAC_GROUP}', f'clusterroles.{RBAC_GROUP}'),
    'escalate': (f'roles.{RBAC_GROUP}', f'clusterroles.{RBAC_GROUP}'),
    'impersonate': ('users', 'serviceaccounts', 'groups', 'userextras.authentication.k8s.io'),
}
"""The verbs that apply only to these resources, some of which no server lists."""
RESOURCE_VERBS = (
    *SPECIAL_VERBS,
    *('*', 'get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection', 'proxy'),
)
URL_VERBS = ('*', 'get', 'post', 'put', 'delete', 'patch', 'head', 'options')

_RULES: Callable[[Any], Any] = flags.together(
    click.option('--verb', 'verbs', multiple=True, callback=flags.listed, help='Verbs to allow, such as get,list.'),
    click.option('--resource', 'resources', multiple=True, callback=flags.listed, help='TYPE[.GROUP][/SUBRESOURCE]'),
    click.option('--resource-name', 'names', multiple=True, help='Allow only this object; may be repeated.'),
)


@form('serviceaccount', SERVICEACCOUNTS)
def serviceaccount(request: Request) -> Obj:
    """Create a ServiceAccount."""
    return {}


@form('role', Resource(RBAC_GROUP, 'v1', 'roles', 'Role'))
@_RULES
def role(request: Request) -> Obj:
    """Create a Role: `create role reader --verb=get,list --resource=pods`."""
    verbs = _verbs(request)
    if not request.options['resources']:
        raise CommandError('at least one resource must be specified')
    return {'rules': _resource_rules(request, verbs)}


@form('clusterrole', Resource(RBAC_GROUP, 'v1', 'clusterroles', 'ClusterRole', namespaced=False))
@_RULES
@click.option('--non-resource-url', 'urls', multiple=True, callback=flags.listed, help='A path, such as /logs/*.')
@click.option('--aggregation-rule', 'labels', multiple=True, help='a=b: take the rules of the ClusterRoles with it.')
def clusterrole(request: Request) -> Obj:
    """Create a ClusterRole: `create clusterrole reader --verb=get --resource=nodes`."""
    options = request.options
    if labels := values.pairs(','.join(options['labels'])):
        if any(options[name] for name in ('urls', 'verbs', 'resources', 'names')):
            raise CommandError(
                'aggregation rule must be specified without nonResourceURLs, verbs, resources or resourceNames'
            )
        return {'aggregationRule': {'clusterRoleSelectors': [{'matchLabels': labels}]}, 'rules': None}
    verbs = _verbs(request)
    if not (options['resources'] or options['urls']):
        raise CommandError('one of resource or nonResourceURL must be specified')
    rules = _resource_rules(request, verbs) if options['resources'] else []
    return {'rules': [*rules, _url_rule(options['urls'], verbs)] if options['urls'] else rules}


def _verbs(request: Request) -> list[str]:
    verbs = request.options['verbs']
    if not verbs:
        raise CommandError('at least one verb must be specified')
    return ['*'] if '*' in verbs else list(dict.fromkeys(verbs))


def _resource_rules(request: Request, verbs: list[str]) -> list[Obj]:
    """One rule for each API group of the named resources. Raises CommandError."""
    for verb in verbs:
        if verb not in RESOURCE_VERBS:
            warn(f"Warning: '{verb}' is not a standard resource verb")
    named = request.options['resources']
    by_group: dict[str, dict[str, None]] = {}
    for text in ['*'] if '*' in named else named:
        kind, _, subresource = text.partition('/')
        plural, _, group = _qualified(request.session, kind, verbs).partition('.')
        by_group.setdefault(group, {})[f'{plural}/{subresource}' if subresource else plural] = None
    names = values.given({'resourceNames': list(dict.fromkeys(request.options['names']))})
    return [
        {'apiGroups': [group], 'resources': list(resources), 'verbs': verbs, **names}
        for group, resources in sorted(by_group.items())
    ]


def _qualified(session: Session, kind: str, verbs: Sequence[str]) -> str:
    """The plural and the group of a resource, such as `deployments.apps`. Raises CommandError."""
    if not kind.partition('.')[0]:
        raise CommandError('resource must be specified if apiGroup/subresource specified')
    if kind.partition('.')[0] == '*':
        return kind
    special = [verb for verb in verbs if verb in SPECIAL_VERBS]
    is_special = any(kind in SPECIAL_VERBS[verb] for verb in special)
    qualified = kind if is_special else session.catalog.find(kind).resource.qualified
    for verb in special:
        if qualified not in SPECIAL_VERBS[verb]:
            plural, _, group = qualified.partition('.')
            raise CommandError(f"can not perform '{verb}' on '{plural}' in group '{group}'")
    return qualified


def _url_rule(urls: Sequence[str], verbs: list[str]) -> Obj:
    for verb in verbs:
        if verb not in URL_VERBS:
            raise CommandError(f"invalid verb: '{verb}' for nonResourceURL")
    for url in urls:
        if url != '*' and not url.startswith('/'):
            raise CommandError('nonResourceURL should start with /')
        if '*' in url[:-1]:
            raise CommandError("nonResourceURL only supports wildcard matches when '*' is at the end")
    return {'nonResourceURLs': list(dict.fromkeys(urls)), 'verbs': verbs}


def _binding(request: Request, kind: str, name: str) -> Obj:
    role_ref = {'apiGroup': RBAC_GROUP, 'kind': kind, 'name': name}
    return values.given({'roleRef': role_ref, 'subjects': subjects.named(request.options)})


@form('rolebinding', Resource(RBAC_GROUP, 'v1', 'rolebindings', 'RoleBinding'))
@click.option('--role', default='', help='The Role to grant.')
@click.option('--clusterrole', default='', help='The ClusterRole to grant in the namespace.')
@subjects.OPTIONS
def rolebinding(request: Request) -> Obj:
    """Create a RoleBinding: `create rolebinding alice --clusterrole=edit --user=alice`."""
    local = request.options['role']
    of_cluster = request.options['clusterrole']
    if bool(local) == bool(of_cluster):
        raise CommandError('exactly one of clusterrole or role must be specified')
    return _binding(request, 'Role' if local else 'ClusterRole', local or of_cluster)


@form('clusterrolebinding', Resource(RBAC_GROUP, 'v1', 'clusterrolebindings', 'ClusterRoleBinding', namespaced=False))
@click.option('--clusterrole', required=True, help='The ClusterRole to grant.')
@subjects.OPTIONS
def clusterrolebinding(request: Request) -> Obj:
    """Create a ClusterRoleBinding: `create clusterrolebinding ci --clusterrole=view --serviceaccount=ci:robot`."""
    return _binding(request, 'ClusterRole', request.options['clusterrole'])


COMMANDS = (serviceaccount, role, clusterrole, rolebinding, clusterrolebinding)
