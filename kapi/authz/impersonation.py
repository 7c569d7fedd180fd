"""Whether a user may act as another one.

The verb `impersonate` allows any request as that user. A constrained mode needs `impersonate:MODE` on the identity, and
`impersonate-on:MODE:VERB` on the request. Source: apiserver pkg/endpoints/filters/impersonation.

- `user-info` covers users, groups, uids and extra fields, but no node, no ServiceAccount and not `system:masters`.
- `serviceaccount` covers ServiceAccounts, and `arbitrary-node` nodes.
- `associated-node` covers only the node of the pod whose token makes the request.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from kapi.authn.tokens import SERVICE_ACCOUNTS_GROUP
from kapi.authn.user import ANONYMOUS, AUTHENTICATED, MASTERS_GROUP, UNAUTHENTICATED, User
from kapi.authz.union import AccessRequest, Authorizers, forbidden
from kapi.errors import Forbidden
from kcore.contracts.users import NODE_USER, NODES_GROUP
from kcore.meta import names

GROUP = 'authentication.k8s.io'
PLAIN = 'impersonate'
NODE_NAME = 'authentication.kubernetes.io/node-name'
NODE_KEYS = 'authentication.kubernetes.io/associated-node-keys'
MANY = 4
"""From this many groups or extra values on, constrained impersonation first tries one permission check for all."""


async def impersonate(
    authz: Authorizers, wanted: User, asked: Sequence[AccessRequest], *, modes: bool
) -> tuple[User, str]:
    """The user to act as, and the verb of the constrained mode that allowed it, if one did.

    `asked` has the permissions that the request needs, each with the requester. Raises the first refusal, a Forbidden.
    """
    requester = asked[0].user
    refusals = []
    for mode in _modes(requester, wanted) if modes else ():
        try:
            return await _constrained(authz, mode, wanted, asked), f'{PLAIN}:{mode}'
        except Forbidden as e:
            refusals.append(e)
    plain = _identity(AccessRequest(requester, PLAIN, '', 'v1' if modes else ''), wanted)
    if not modes:  # the older filter gives the core group no version, and asks about the uid last
        plain.sort(key=lambda question: question.resource == 'uids')
    try:
        await _need(authz, plain)
    except Forbidden as e:
        raise (*refusals, e)[0] from None
    return _with_groups(wanted), ''


def _modes(requester: User, wanted: User) -> Iterator[str]:
    """The modes of constrained impersonation that apply, the narrowest first.

    Of a node or a ServiceAccount, a request may give only the name.
    """
    node = _node(wanted.name)
    account = _account(wanted.name)
    if not node and not account:
        yield 'user-info'
    elif wanted.uid or wanted.groups or wanted.extra:
        return
    elif account:
        yield 'serviceaccount'
    else:
        if _account(requester.name) and requester.extra.get(NODE_NAME) == (node,):
            yield 'associated-node'
        yield 'arbitrary-node'


async def _constrained(authz: Authorizers, mode: str, wanted: User, asked: Sequence[AccessRequest]) -> User:
    requester = asked[0].user
    node = _node(wanted.name)
    if mode == 'associated-node':  # the answers must hold for the account on every node
        requester = replace(requester, extra={NODE_KEYS: tuple(sorted(requester.extra))})
        node = '*'
    await _need(authz, [a._replace(user=requester, verb=f'{PLAIN}-on:{mode}:{a.verb}') for a in asked])
    base = AccessRequest(requester, f'{PLAIN}:{mode}', GROUP, 'v1')
    if node:
        await _need(authz, [base._replace(resource='nodes', name=node)])
        return User(wanted.name, (NODES_GROUP, AUTHENTICATED))
    _check_parts(base, wanted)
    questions = _identity(base, wanted)
    for whole in (base._replace(resource='groups'), base._replace(resource='userextras', subresource='*')):
        others = [q for q in questions if q.resource != whole.resource]
        if len(questions) - len(others) >= MANY and (await authz.decide(whole._replace(name='*'))).verdict == 'allow':
            questions = others
    await _need(authz, questions)
    return _with_groups(wanted)


def _identity(base: AccessRequest, wanted: User) -> list[AccessRequest]:
    """The permission checks for impersonating a user: one for the name, the uid, each group and each extra value."""
    account = _account(wanted.name)
    if account:
        found = [base._replace(resource='serviceaccounts', namespace=account[0], name=account[1])]
    else:
        found = [base._replace(resource='users', name=wanted.name)]
    in_group = base._replace(group=GROUP, version='v1')
    if wanted.uid:
        found.append(in_group._replace(resource='uids', name=wanted.uid))
    found += [base._replace(resource='groups', name=group) for group in wanted.groups]
    for key, values in wanted.extra.items():
        found += [in_group._replace(resource='userextras', subresource=key, name=value) for value in values]
    return found


def _check_parts(base: AccessRequest, wanted: User) -> None:
    """Refuse the groups and extra fields that no constrained mode grants."""
    for group, word in (('', 'empty string'), (MASTERS_GROUP, MASTERS_GROUP)):
        if group in wanted.groups:
            question = base._replace(resource='groups', name=group)
            raise forbidden(question, f'impersonating the {word} group is not allowed')
    for key, values in wanted.extra.items():
        domain, _, path = key.partition('/')
        what = 'an invalid key' if names.dns_subdomain(domain) or not path else ''
        what = what or ('the empty string value' if '' in values else '')
        if what:
            raise forbidden(base._replace(resource='userextras'), f'impersonating {what} in extra is not allowed')


async def _need(authz: Authorizers, questions: Sequence[AccessRequest]) -> None:
    for question in questions:
        decision = await authz.decide(question)
        if decision.verdict != 'allow':
            raise forbidden(question, decision.reason)


def _with_groups(wanted: User) -> User:
    """The impersonated user with the implicit groups added, such as those of a ServiceAccount."""
    groups = wanted.groups
    if not groups:
        account = _account(wanted.name)
        if account:
            groups = (SERVICE_ACCOUNTS_GROUP, f'{SERVICE_ACCOUNTS_GROUP}:{account[0]}')
    if wanted.name == ANONYMOUS.name:
        groups = groups if UNAUTHENTICATED in groups else (*groups, UNAUTHENTICATED)
    elif not {AUTHENTICATED, UNAUTHENTICATED} & set(groups):
        groups = (*groups, AUTHENTICATED)
    return replace(wanted, groups=groups)


def _node(user: str) -> str:
    name = user.removeprefix(NODE_USER)
    return '' if name == user or names.dns_subdomain(name) else name


def _account(user: str) -> tuple[str, str] | None:
    """The namespace and name of a ServiceAccount's user."""
    match user.split(':'):
        case ['system', 'serviceaccount', space, name] if not names.dns_label(space) and not names.dns_subdomain(name):
            return space, name
    return None
