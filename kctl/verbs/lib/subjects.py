"""The flags that name the subjects of a role binding."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kclient.blocking.grants import RBAC_GROUP
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags

OPTIONS: Callable[[Any], Any] = flags.together(
    click.option('--user', 'users', multiple=True, help='A user; may be repeated.'),
    click.option('--group', 'groups', multiple=True, help='A group; may be repeated.'),
    click.option('--serviceaccount', 'accounts', multiple=True, help='NAMESPACE:NAME; may be repeated.'),
)
NAMES = ('users', 'groups', 'accounts')


def named(options: Mapping[str, Sequence[str]], default_namespace: str = '') -> list[Obj]:
    """The subjects of the flags. Raises CommandError."""
    found = [{'apiGroup': RBAC_GROUP, 'kind': 'User', 'name': name} for name in options['users']]
    found += [{'apiGroup': RBAC_GROUP, 'kind': 'Group', 'name': name} for name in options['groups']]
    for text in options['accounts']:
        namespace, _, name = text.partition(':')
        if not (name and (namespace or default_namespace)) or ':' in name:
            raise CommandError('serviceaccount must be <namespace>:<name>')
        found.append({'kind': 'ServiceAccount', 'namespace': namespace or default_namespace, 'name': name})
    return found
