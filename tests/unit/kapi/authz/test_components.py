"""What the cluster's own components may do without any role, and for whom each may report its progress."""

import pytest

from kapi.authn.user import User
from kapi.authz.components import ComponentProbes, Components, may_speak_for
from kapi.authz.union import AccessRequest

MANAGER = User('system:kube-controller-manager')
SCHEDULER = User('system:kube-scheduler')
INGRESS = User('kubeling:ingress')
SIMULATOR = User('kubeling:node-simulator')
OAK = User('system:node:oak', ('system:nodes',))
COMPONENTS = [MANAGER, SCHEDULER, INGRESS, SIMULATOR, OAK]
STRANGERS = [User('ada'), User(OAK.name), User('oak', OAK.groups), User('ada', (MANAGER.name,))]
ANSWER = '/kubeling/caught-up/answer'


async def allowed_users(authorizer, verb, **target):
    users = (*COMPONENTS, *STRANGERS)
    return [user for user in users if (await authorizer.decide(AccessRequest(user, verb, **target))).verdict == 'allow']


@pytest.mark.parametrize(('verb', 'target', 'users'), [
    ('post', {'path': ANSWER}, COMPONENTS),
    ('get', {'path': '/metrics'}, [MANAGER]),
    ('list', {'group': 'example.com', 'resource': 'things'}, [MANAGER, SCHEDULER]),
    ('delete', {'group': 'example.com', 'resource': 'things'}, [MANAGER]),
    ('delete', {'resource': 'pods'}, [MANAGER, SCHEDULER]),
])  # fmt: skip
async def test_a_request_is_allowed_to_the_components_that_need_it_and_to_nobody_else(verb, target, users):
    assert await allowed_users(Components(), verb, **target) == users


@pytest.mark.parametrize('path', ['/version', '/livez', '/readyz'])
async def test_all_components_get_the_version_and_the_health_and_do_no_more_there(path):
    assert await allowed_users(ComponentProbes(), 'get', path=path) == COMPONENTS
    assert await allowed_users(ComponentProbes(), 'post', path=path) == []
    assert await allowed_users(ComponentProbes(), 'get', path=f'{path}/etcd') == []


NAMES = ['controllers', 'manager/1', 'scheduler', 'ingress/a', 'simulator/2', 'node/oak', 'node/elm', 'node']


@pytest.mark.parametrize(('user', 'names'), [
    (MANAGER, ['controllers', 'manager/1', 'scheduler']),
    (SCHEDULER, ['scheduler']),
    (INGRESS, ['ingress/a']),
    (SIMULATOR, ['simulator/2']),
    (OAK, ['node/oak']),
    (User('root', ('system:masters',)), NAMES),
    *((user, []) for user in STRANGERS),
])  # fmt: skip
def test_a_component_reports_only_its_own_progress(user, names):
    assert [name for name in NAMES if may_speak_for(user, name)] == names
