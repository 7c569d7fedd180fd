"""Each part of an impersonated identity needs a right, and no right of the list can be left out."""

import pytest

from kapi.authn.user import User
from kapi.authz.impersonation import impersonate
from kapi.authz.union import ALLOW, NO_OPINION, AccessRequest
from kapi.errors import Forbidden

AUTHN = 'authentication.k8s.io'
ON_OAK = {'authentication.kubernetes.io/node-name': ('oak',)}
AGENT = User('system:serviceaccount:tools:agent', extra=ON_OAK)
OAK = User('system:node:oak')
BOT = User('system:serviceaccount:ci:bot')
BO = User('bo', ('dev', 'ops'), '7', {'example.com/scopes': ('read', 'write'), 'example.com/site': ('north',)})


class Rights:
    """An authorizer that allows one user exactly the listed (verb, group, resource, namespace, name)."""

    def __init__(self, user, rights):
        self.user = user
        self.rights = rights

    async def decide(self, a):
        asked = a.verb, a.group, a.full_resource, a.namespace, a.name
        return ALLOW if a.user.name == self.user.name and asked in self.rights else NO_OPINION


async def may_act(rights, wanted, *, requester=AGENT, modes=True):
    """Whether the requester may exec into a pod as `wanted`. Over a WebSocket that takes two verbs."""
    asked = [AccessRequest(requester, verb, '', 'v1', 'pods', 'exec', 'shop', 'web') for verb in ('get', 'create')]
    try:
        await impersonate(Rights(requester, rights), wanted, asked, modes=modes)
    except Forbidden:
        return False
    return True


def rights_to_be_bo(verb, group):
    """`group` is the API group of users and groups, which depends on the verb."""
    return [
        (verb, group, 'users', '', 'bo'),
        (verb, group, 'groups', '', 'dev'),
        (verb, group, 'groups', '', 'ops'),
        (verb, AUTHN, 'uids', '', '7'),
        (verb, AUTHN, 'userextras/example.com/scopes', '', 'read'),
        (verb, AUTHN, 'userextras/example.com/scopes', '', 'write'),
        (verb, AUTHN, 'userextras/example.com/site', '', 'north'),
    ]


def in_mode(mode, *identity):
    """The rights to exec in a constrained mode, as each (resource, namespace, name) of `identity`."""
    actions = [(f'impersonate-on:{mode}:{verb}', '', 'pods/exec', 'shop', 'web') for verb in ('get', 'create')]
    return [*actions, *((f'impersonate:{mode}', AUTHN, *part) for part in identity)]


AS_BO = ('users', '', 'bo')
OWN_NODE = in_mode('associated-node', ('nodes', '', '*'))
FOUR = ('a', 'b', 'c', 'd')
"""From four groups or extra values on, a constrained mode also accepts one right for all of them."""
MALFORMED = ('system:serviceaccount:C_I:bot', 'system:serviceaccount:ci:B_T', 'system:node:O_K')
"""These name no ServiceAccount or node, so they are plain users."""


@pytest.mark.parametrize(('wanted', 'rights', 'modes'), [
    *((BO, rights_to_be_bo('impersonate', ''), modes) for modes in (False, True)),
    *((BOT, [('impersonate', '', 'serviceaccounts', 'ci', 'bot')], modes) for modes in (False, True)),
    (OAK, [('impersonate', '', 'users', '', OAK.name)], True),
    *((User(name), in_mode('user-info', ('users', '', name)), True) for name in MALFORMED),
    (BO, [*in_mode('user-info'), *rights_to_be_bo('impersonate:user-info', AUTHN)], True),
    (User('bo', FOUR), in_mode('user-info', AS_BO, *(('groups', '', group) for group in FOUR)), True),
    (User('bo', FOUR, '7'), in_mode('user-info', AS_BO, ('groups', '', '*'), ('uids', '', '7')), True),
    (User('bo', ('dev',), extra={'example.com/scopes': FOUR}),
     in_mode('user-info', AS_BO, ('groups', '', 'dev'), ('userextras/*', '', '*')), True),
    (BOT, in_mode('serviceaccount', ('serviceaccounts', 'ci', 'bot')), True),
    (OAK, in_mode('arbitrary-node', ('nodes', '', 'oak')), True),
    (OAK, OWN_NODE, True),
])  # fmt: skip
async def test_impersonation_needs_each_of_its_rights(wanted, rights, modes):
    assert await may_act(rights, wanted, modes=modes)
    assert [right for right in rights if await may_act(set(rights) - {right}, wanted, modes=modes)] == []


@pytest.mark.parametrize('requester', [
    User(AGENT.name),
    User(AGENT.name, extra=dict.fromkeys(ON_OAK, ('oak', 'elm'))),
    User('ada', extra=ON_OAK),
])  # fmt: skip
async def test_only_a_service_account_on_a_node_is_associated_with_it(requester):
    assert not await may_act(OWN_NODE, OAK, requester=requester)


@pytest.mark.parametrize(('wanted', 'rights'), [
    (User(OAK.name, uid='7'), OWN_NODE),
    (User(OAK.name, extra={'example.com/site': ('north',)}), OWN_NODE),
    (OAK, in_mode('user-info', ('users', '', OAK.name), ('nodes', '', 'oak'))),
    (BOT, in_mode('user-info', ('users', '', BOT.name), ('serviceaccounts', 'ci', 'bot'))),
    (User('bo', FOUR[:3]), in_mode('user-info', AS_BO, ('groups', '', '*'))),
    (User('bo', ('',)), in_mode('user-info', AS_BO, ('groups', '', ''))),
    (User('bo', (*FOUR, 'system:masters')), in_mode('user-info', AS_BO, ('groups', '', '*'))),
    (User('bo', extra={'example.com/a': ('',)}), in_mode('user-info', AS_BO, ('userextras/example.com/a', '', ''))),
    (User('bo', extra={'a_b/c': ('d',)}), in_mode('user-info', AS_BO, ('userextras/a_b/c', '', 'd'))),
])  # fmt: skip
async def test_a_constrained_mode_refuses_an_identity_outside_of_it_despite_the_rights(wanted, rights):
    assert not await may_act(rights, wanted)
