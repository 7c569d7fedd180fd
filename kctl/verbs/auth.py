"""`kctl auth can-i` and `kctl auth whoami`. Source: kubectl pkg/cmd/auth (cani.go, whoami.go), pkg/util/rbac."""

from collections.abc import Iterable
from itertools import product
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.columns import aligned
from kcore.meta.objects import Obj
from kctl import printers
from kctl.verbs.lib import flags, values, writing
from kctl.verbs.lib.session import Family, Session, Verb, say, warn, with_session

RESOURCE_VERBS = (
    'get', 'list', 'watch', 'create', 'update', 'patch', 'delete', 'deletecollection',
    'use', 'bind', 'impersonate', 'approve', 'sign', 'escalate', 'attest', '*',
)  # fmt: skip
URL_VERBS = ('get', 'put', 'post', 'head', 'options', 'delete', 'patch', '*')
UNLISTED_RESOURCES = ('users', 'groups')
"""The resources of impersonation, which no server lists."""


@click.group('auth', cls=Family)
def command() -> None:
    """Ask who you are, and what you may do."""


def _review(session: Session, group: str, kind: str, **fields: Obj) -> Obj:
    body = {'apiVersion': f'{group}.k8s.io/v1', 'kind': kind, 'metadata': {}, **fields}
    return session.http.call('POST', f'/apis/{group}.k8s.io/v1/{kind.lower()}s', None, body)


def _bracketed(words: Iterable[str]) -> str:
    return f'[{" ".join(words)}]'


@command.command('whoami', cls=Verb)
@with_session
@writing.OUTPUT
def whoami(session: Session, output: str) -> None:
    """Show the user and the groups that the server takes you for."""
    printer = printers.Format(output)
    review = _review(session, 'authentication', 'SelfSubjectReview')
    if printer.name:
        printer.print(review)
        return
    user = review['status']['userInfo']
    groups = user.get('groups') and _bracketed(user['groups'])
    rows = values.given(
        {'ATTRIBUTE': 'VALUE', 'Username': user.get('username'), 'UID': user.get('uid'), 'Groups': groups}
    )
    rows |= {f'Extra: {key}': _bracketed(each) for key, each in sorted((user.get('extra') or {}).items())}
    say(aligned(list(rows.items())))


@command.command('can-i', cls=Verb)
@with_session
@click.argument('args', nargs=-1, metavar='VERB TYPE[/NAME] | VERB /PATH')
@flags.ALL_NAMESPACES
@click.option('--subresource', default='', help='Such as log or scale.')
@click.option('-q', '--quiet', is_flag=True, help='Answer only with the exit code.')
@click.option('--list', 'list_', is_flag=True, help='List all that you may do in the namespace.')
@click.option('--no-headers', is_flag=True, help='With --list: print no header line.')
def can_i(session: Session, args: tuple[str, ...], **options: Any) -> int:
    """Ask whether an action is allowed: `auth can-i list pods --as alice`. The exit code is 0 for yes and 1 for no."""
    if options['list_']:
        if args:
            raise CommandError('list option must be specified with no arguments')
        if options['quiet'] or options['all_namespaces'] or options['subresource']:
            raise CommandError(
                "list option can't be specified with neither quiet, all-namespaces nor subresource options"
            )
        _list_rules(session, headers=not options['no_headers'])
        return 0
    if len(args) != 2:
        raise CommandError('you must specify two arguments: verb resource or verb resource/resourceName.')
    if options['no_headers']:
        raise CommandError('--no-headers cannot be set without --list specified')
    status = _review(session, 'authorization', 'SelfSubjectAccessReview', spec=_action(session, *args, options))[
        'status'
    ]
    reasons = (status[field] for field in ('reason', 'evaluationError') if status.get(field))
    if not options['quiet']:
        say('yes' if status['allowed'] else ' - '.join(['no', *reasons]))
    return 0 if status['allowed'] else 1


def _action(session: Session, verb: str, what: str, options: dict[str, Any]) -> Obj:
    """The spec of a SelfSubjectAccessReview. Warns of what is probably a mistake, since the answer would be no."""
    if what.startswith('/'):
        if options['subresource']:
            raise CommandError('--subresource can not be used with NonResourceURL')
        if verb not in URL_VERBS:
            warn(f"Warning: verb '{verb}' is not a known verb\n")
        return {'nonResourceAttributes': {'verb': verb, 'path': what}}
    kind, _, name = what.partition('/')
    group, plural = _resource(session, kind, in_namespace=not options['all_namespaces'])
    if verb not in RESOURCE_VERBS and not options['all_namespaces']:
        warn(f"Warning: verb '{verb}' is not a known verb\n")
    attributes = {
        'namespace': '' if options['all_namespaces'] else session.namespace,
        'verb': verb,
        'group': group,
        'resource': plural,
        'subresource': options['subresource'],
        'name': name,
    }
    return {'resourceAttributes': values.given(attributes)}


def _resource(session: Session, kind: str, *, in_namespace: bool) -> tuple[str, str]:
    """The group and the plural of a resource. An unknown one is asked about as it was typed."""
    if kind == '*' or kind in UNLISTED_RESOURCES:
        return '', kind
    catalog = session.catalog
    try:
        resource = catalog.find(kind).resource
    except CommandError as e:
        warn(f'Warning: {e}\n'.replace('"', "'"))
        return '', kind
    if in_namespace and not resource.namespaced:
        where = f" in group '{resource.group}'" if resource.group else ''
        warn(f"Warning: resource '{resource.plural}' is not namespace scoped{where}\n")
    return resource.group, resource.plural


def _list_rules(session: Session, *, headers: bool) -> None:
    """Print a row for each resource or named object, and one for each verb of a path."""
    status = _review(session, 'authorization', 'SelfSubjectRulesReview', spec={'namespace': session.namespace})[
        'status'
    ]
    if status.get('incomplete'):
        warn(f'Warning: the list may be incomplete: {status.get("evaluationError", "")}')
    verbs: dict[tuple[str, str, str], dict[str, None]] = {}
    for rule in status.get('resourceRules') or ():
        for key in product(rule.get('apiGroups') or (), rule.get('resources') or (), rule.get('resourceNames') or ['']):
            verbs.setdefault(key, {}).update(dict.fromkeys(rule['verbs']))
    rules = [(_bracketed(allowed), [group], [plural], name, '') for (group, plural, name), allowed in verbs.items()]
    for rule in status.get('nonResourceRules') or ():
        rules += [(f'[{verb}]', [], [], '', url) for url in rule.get('nonResourceURLs') or () for verb in rule['verbs']]
    rows = [['Resources', 'Non-Resource URLs', 'Resource Names', 'Verbs']] if headers else []
    # kubectl sorts by the text of a rule.
    for allowed, groups, plurals, name, url in sorted(
        rules, key=lambda rule: (rule[0], _bracketed(rule[1]), _bracketed(rule[2]), f'{rule[3]}]', f'{rule[4]}]')
    ):
        plural, slash, subresource = ''.join(plurals).partition('/')
        resource = '.'.join([plural, *filter(None, groups)]) + slash + subresource
        rows.append([resource, f'[{url}]', f'[{name}]', allowed])
    say(aligned(rows))
