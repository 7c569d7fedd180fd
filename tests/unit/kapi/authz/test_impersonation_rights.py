"""Each part of an impersonated identity needs a right, and no right of the list can be left out."""

from types import SimpleNamespace

import pytest

from kapi.authn.user import User
from kapi.authz.impersonation import impersonate
from kapi.authz.union import ALLOW, AccessRequest
from kapi.errors import Forbidden
from tests.support.kapi.exact_rights import Rights

AUTHN = 'authentication.k8s.io'
ON_OAK = {'authentication.kubernetes.io/node-name': ('oak',)}
AGENT = User('system:serviceaccount:tools:agent', extra=ON_OAK)
OAK = User('system:node:oak')
BOT = User('system:serviceaccount:ci:bot')
BO = User('bo', ('dev', 'ops'), '7', {'example.com/scopes': ('read', 'write'), 'example.com/site': ('north',)})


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


async def questions_of(wanted, *, modes):
    """What an authorizer is asked that allows everything, and the user to act as."""
    asked = []

    async def decide(a):
        asked.append(a)
        return ALLOW

    request = AccessRequest(AGENT, 'list', '', 'v1', 'pods')
    user, _ = await impersonate(SimpleNamespace(decide=decide), wanted, [request], modes=modes)
    return asked, user


@pytest.mark.parametrize(('modes', 'questions'), [
    (False, [('users', ''), ('groups', ''), ('userextras', 'v1'), ('uids', 'v1')]),
    (True, [('users', 'v1'), ('uids', 'v1'), ('groups', 'v1'), ('userextras', 'v1')]),
])  # fmt: skip
async def test_a_webhook_is_asked_in_the_order_and_with_the_versions_of_the_release(modes, questions):
    wanted = User('bo', ('system:masters',), '7', {'example.com/site': ('north',)})  # no constrained mode allows it
    asked, _ = await questions_of(wanted, modes=modes)
    assert [(a.resource, a.version) for a in asked if a.verb == 'impersonate'] == questions


async def test_the_questions_about_an_associated_node_do_not_say_which_node_it_is():
    asked, _ = await questions_of(OAK, modes=True)
    keys = {'authentication.kubernetes.io/associated-node-keys': tuple(ON_OAK)}
    assert [a.user for a in asked] == [User(AGENT.name, extra=keys)] * 2


@pytest.mark.parametrize(('name', 'given', 'added'), [
    ('bo', (), ('system:authenticated',)),
    ('bo', ('system:authenticated',), ()),
    ('bo', ('system:unauthenticated',), ()),
    ('system:anonymous', ('dev',), ('system:unauthenticated',)),
    ('system:anonymous', ('system:unauthenticated',), ()),
    (BOT.name, (), ('system:serviceaccounts', 'system:serviceaccounts:ci', 'system:authenticated')),
    (BOT.name, ('dev',), ('system:authenticated',)),
])  # fmt: skip
async def test_an_impersonated_user_gets_the_implicit_groups_once(name, given, added):
    _, user = await questions_of(User(name, given), modes=False)
    assert user.groups == (*given, *added)


@pytest.mark.parametrize(('wanted', 'subject'), [
    (User('bo', ('system:masters',)), f'groups.{AUTHN} "system:masters"'),
    (User('bo', extra={'site': ('north',)}), f'userextras.{AUTHN}'),
])  # fmt: skip
async def test_the_refusal_of_a_constrained_mode_names_the_part_that_it_never_grants(wanted, subject):
    request = AccessRequest(AGENT, 'get', '', 'v1', 'pods', 'exec', 'shop', 'web')
    with pytest.raises(Forbidden, match=f'^{subject} is forbidden'):
        await impersonate(Rights(AGENT, in_mode('user-info')), wanted, [request], modes=True)
