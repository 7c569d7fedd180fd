"""How a securityContext is applied with and without privilege, and when it is refused."""

import os

import pytest

from knode.node.errors import ContainerConfigError, RunError
from knode.pods import security
from knode.pods.security import DEFAULT, NAMES
from knode.runtime.driver import Capabilities

ROOT = Capabilities(change_user=True, isolates_fs=True)
USER = Capabilities()


def numbers(*names):
    return tuple(sorted(NAMES.index(n) for n in names))


@pytest.mark.parametrize(
    ('context', 'kept'),
    [
        ({}, numbers(*DEFAULT)),
        ({'capabilities': {'drop': ['ALL']}}, ()),
        ({'capabilities': {'drop': ['ALL'], 'add': ['NET_BIND_SERVICE', 'chown', 'CAP_KILL']}},
         numbers('NET_BIND_SERVICE', 'CHOWN')),
        ({'capabilities': {'add': ['ALL'], 'drop': ['SYS_ADMIN']}}, numbers(*(n for n in NAMES if n != 'SYS_ADMIN'))),
        ({'privileged': True}, None),
    ],
)  # fmt: skip
def test_a_privileged_agent_bounds_capabilities_as_engines_do(context, kept):
    assert security.bounding(context, ROOT) == kept


@pytest.mark.parametrize(
    ('context', 'words'),
    [
        ({'privileged': True}, 'no privilege to give'),
        ({'capabilities': {'add': ['NET_ADMIN']}}, 'cannot be added: this node agent is not privileged'),
    ],
)
def test_an_agent_without_privilege_refuses_capabilities_that_it_cannot_give(context, words):
    with pytest.raises(RunError, match=words):
        security.bounding(context, USER)


@pytest.mark.parametrize('name', ['SYS_PTRACE', 'NET_BIND_SERVICE'])
def test_what_kubectl_debug_adds_and_what_containers_have_by_default_needs_no_privilege(name):
    assert security.bounding({'capabilities': {'drop': ['ALL'], 'add': [name]}}, USER) is None


def test_an_agent_without_privilege_has_nothing_to_drop():
    assert security.bounding({'capabilities': {'drop': ['ALL']}}, USER) is None


@pytest.mark.parametrize(
    ('context', 'found'),
    [
        ({}, (None, None, ())),
        ({'runAsUser': 1000}, (1000, 0, ())),
        (
            {'runAsUser': 1000, 'runAsGroup': 2000, 'fsGroup': 3000, 'supplementalGroups': [4000]},
            (1000, 2000, (4000, 3000)),
        ),
        ({'fsGroup': 3000}, (os.geteuid(), 0, (3000,))),
    ],
)
def test_users_and_groups_are_as_asked_where_the_agent_can_change_them(make_pod, context, found):
    pod = make_pod()
    assert security.user(pod, pod['spec']['containers'][0], context, ROOT) == found


@pytest.mark.parametrize('context', [{'runAsUser': os.geteuid() + 1}, {'runAsGroup': os.getegid() + 1}])
def test_another_user_is_refused_without_privilege(make_pod, context):
    pod = make_pod()
    with pytest.raises(RunError, match=r'^runAs\w+ \d+: this node agent runs as \d+ and is not privileged'):
        security.user(pod, pod['spec']['containers'][0], context, USER)
    own = {'runAsUser': os.geteuid(), 'runAsGroup': os.getegid()}
    assert security.user(pod, pod['spec']['containers'][0], own, USER) == (None, None, ())


def test_run_as_non_root_refuses_root(make_pod):
    pod = make_pod()
    with pytest.raises(ContainerConfigError) as refused:
        security.user(pod, pod['spec']['containers'][0], {'runAsNonRoot': True, 'runAsUser': 0}, ROOT)
    assert str(refused.value) == ('container\'s runAsUser breaks non-root policy (pod: "p_default(u1)", container: c)')


@pytest.mark.parametrize(
    ('context', 'words'),
    [
        ({'seccompProfile': {'type': 'Localhost', 'localhostProfile': 'x'}}, 'no seccomp profiles'),
        ({'appArmorProfile': {'type': 'Localhost', 'localhostProfile': 'x'}}, 'no AppArmor profiles'),
        ({'procMount': 'Unmasked'}, 'procMount Unmasked'),
        ({'readOnlyRootFilesystem': True}, 'cannot give containers a mount namespace'),
    ],
)
def test_security_settings_that_cannot_be_enforced_are_refused(context, words):
    with pytest.raises(RunError, match=words):
        security.check(context, USER)


def test_a_tenant_gains_nothing_by_a_user_namespace_that_has_the_ids_of_the_node():
    assert security.without_relaxations({'runAsUser': 0}, 'baseline') == {'runAsUser': 0}
    assert security.without_relaxations({'runAsNonRoot': False}, 'restricted') == {'runAsNonRoot': True}
    with pytest.raises(RunError, match='only on a node that is root'):
        security.without_relaxations({'procMount': 'Unmasked'}, 'baseline')


def test_a_default_profile_is_announced_as_not_enforced():
    context = {'seccompProfile': {'type': 'RuntimeDefault'}, 'appArmorProfile': {'type': 'RuntimeDefault'}}
    security.check(context, USER)
    (text,) = security.announcements(context, ROOT)
    assert text.startswith('appArmorProfile RuntimeDefault is not enforced')


@pytest.mark.parametrize(
    ('context', 'words'),
    [
        ({'seLinuxOptions': {'level': 's0'}}, 'seLinuxOptions are ignored'),
        ({'capabilities': {'add': ['NONE'], 'drop': ['NET_RAWW']}}, 'unknown capabilities are ignored: NET_RAWW, NONE'),
    ],
)
def test_what_a_kubelet_ignores_is_announced_and_stops_no_container(context, words):
    security.check(context, USER)
    assert (security.bounding(context, USER), security.bounding(context, ROOT)) == (None, numbers(*DEFAULT))
    (text,) = filter(None, [*security.announcements(context, ROOT), security.unknown_capabilities(context)])
    assert text.startswith(words)


def test_groups_that_cannot_be_given_are_announced():
    context = {'fsGroup': 3000, 'supplementalGroups': [4000, os.getegid()]}
    (text,) = security.announcements(context, USER)
    assert text.startswith('groups 3000, 4000 are not given to containers')
    assert security.announcements(context, ROOT) == []


def test_a_container_status_shows_its_user():
    assert security.identity(1000, 2000, (3000, 2000)) == {
        'uid': 1000,
        'gid': 2000,
        'supplementalGroups': [2000, 3000],
    }
    own = security.identity(None, None, ())
    assert (own['uid'], own['gid'], own['supplementalGroups'][0]) == (os.geteuid(), os.getegid(), os.getegid())
