"""Constrained impersonation: a right on the identity, and one on the request."""

from typing import Any

import pytest

from kapi.authn.user import AUTHENTICATED, User
from kapi.authz.impersonation import GROUP, NODE_NAME, impersonate
from kapi.authz.union import NO_OPINION, AccessRequest, Decision
from kapi.errors import Forbidden

AGENT = User('system:serviceaccount:a:agent', extra={NODE_NAME: ('n1',)})
ROBOT = User('system:serviceaccount:a:robot')
N1 = User('system:node:n1')
LIST = 'impersonate-on:{}:list pods '
BOB = (LIST.format('user-info'), f'impersonate:user-info users.{GROUP} bob')
OWN_NODE = (LIST.format('associated-node'), f'impersonate:associated-node nodes.{GROUP} *')
ANY_NODE = (LIST.format('arbitrary-node'), f'impersonate:arbitrary-node nodes.{GROUP} n1')
ACCOUNT = (LIST.format('serviceaccount'), f'impersonate:serviceaccount serviceaccounts.{GROUP} robot')
GROUPS = f'impersonate:user-info groups.{GROUP} '


class Granted:
    def __init__(self, *rights: str) -> None:
        self.rights = rights

    async def decide(self, a: AccessRequest) -> Decision:
        resource = '.'.join(filter(None, (a.full_resource, a.group)))
        return Decision('allow') if f'{a.verb} {resource} {a.name}' in self.rights else NO_OPINION


async def act(rights: tuple[str, ...], wanted: User, *, modes: bool = True) -> tuple[User, str]:
    authz: Any = Granted(*rights)
    return await impersonate(authz, wanted, [AccessRequest(AGENT, 'list', '', 'v1', 'pods')], modes=modes)


@pytest.mark.parametrize(('rights', 'wanted', 'mode', 'groups'), [
    (BOB, User('bob'), 'user-info', ()),
    ((*BOB, f'{GROUPS}a'), User('bob', ('a',)), 'user-info', ('a',)),
    ((*BOB, f'{GROUPS}*'), User('bob', (*'abcd',)), 'user-info', (*'abcd',)),
    (ACCOUNT, ROBOT, 'serviceaccount', ('system:serviceaccounts', 'system:serviceaccounts:a')),
    (ANY_NODE, N1, 'arbitrary-node', ('system:nodes',)),
    ((*ANY_NODE, *OWN_NODE), N1, 'associated-node', ('system:nodes',)),
])  # fmt: skip
async def test_a_mode_allows_its_kind_of_identity_only_in_a_release_that_has_modes(
    rights: tuple[str, ...], wanted: User, mode: str, groups: tuple[str, ...]
) -> None:
    assert await act(rights, wanted) == (User(wanted.name, (*groups, AUTHENTICATED)), f'impersonate:{mode}')
    with pytest.raises(Forbidden, match='cannot impersonate resource'):
        await act(rights, wanted, modes=False)


@pytest.mark.parametrize(('rights', 'wanted', 'why'), [
    (BOB[1:], User('bob'), 'cannot impersonate-on:user-info:list resource "pods"'),
    (BOB, User('eve'), 'cannot impersonate:user-info resource "users"'),
    (BOB, User('bob', uid='7'), 'resource "uids"'),
    (BOB, User('bob', (*'abcd',)), 'resource "groups"'),
    (BOB, User('bob', extra={'example.com/a': ('b',)}), 'resource "userextras/example.com/a"'),
    (BOB, User('bob', extra={'a': ('b',)}), 'an invalid key in extra'),
    ((*BOB, f'{GROUPS}system:masters'), User('bob', ('system:masters',)), 'system:masters group is not allowed'),
    (OWN_NODE, User('system:node:n2'), 'cannot impersonate-on:arbitrary-node:list'),
    (ANY_NODE, User(N1.name, ('system:nodes',)), 'cannot impersonate resource "users"'),
    (ACCOUNT, User(ROBOT.name, ('a',)), 'cannot impersonate resource "serviceaccounts"'),
])  # fmt: skip
async def test_a_mode_allows_nothing_beyond_its_rights(rights: tuple[str, ...], wanted: User, why: str) -> None:
    with pytest.raises(Forbidden, match=why):
        await act(rights, wanted)
