"""What a securityContext gives a container on each kind of node, and what is refused or announced instead."""

from dataclasses import replace

import pytest

from knode.node.linux.userns import UserIdMode
from tests.support.knode.pods.starting import BARE, IMAGE, PROGRAM, RANGE, ROOT, SIMULATED, SINGLE, TRACED

SECCOMP = {'seccompProfile': {'type': 'RuntimeDefault'}}
SWITCHES = ('no_new_privs', 'read_only_root', 'privileged', 'seccomp', 'own_users', 'unmasked')


@pytest.fixture
def secured(start):
    return lambda context, **more: start({'securityContext': context}, **more)


@pytest.mark.parametrize(
    ('context', 'pod', 'switches'),
    [
        ({}, {}, set()),
        ({'allowPrivilegeEscalation': False}, {}, {'no_new_privs'}),
        ({'allowPrivilegeEscalation': True, 'readOnlyRootFilesystem': True}, {}, {'read_only_root'}),
        (SECCOMP, {}, {'seccomp'}),
        ({}, {'securityContext': SECCOMP}, {'seccomp'}),
        ({'seccompProfile': {'type': 'Unconfined'}}, {'securityContext': SECCOMP}, set()),
        ({'privileged': True, **SECCOMP}, {}, {'privileged'}),
        ({}, {'hostUsers': False}, {'own_users'}),
        ({'procMount': 'Unmasked'}, {'hostUsers': False}, {'own_users', 'unmasked'}),
        ({'procMount': 'Unmasked'}, {'hostUsers': True}, set()),
    ],
)
async def test_each_switch_of_the_security_context_reaches_the_driver(secured, context, pod, switches):
    started = await secured(context, pod=pod)
    assert {name for name in SWITCHES if getattr(started.spec, name)} == switches
    assert started.remarks == []


@pytest.mark.parametrize(('can', 'no_new_privs'), [(ROOT, False), (SINGLE, False), (BARE, True)])
async def test_a_host_program_gets_the_default_seccomp_profile(secured, can, no_new_privs):
    started = await secured(SECCOMP, can=can, image=PROGRAM)
    assert (started.spec.seccomp, started.spec.no_new_privs) == (True, no_new_privs)
    assert 'SecurityNotEnforced' not in started.remarks


@pytest.mark.parametrize(
    ('of_image', 'context', 'user'),
    [
        ('', {}, ':'),
        ('7:8', {}, '7:'),
        ('7', {'runAsUser': 0}, '0:'),
        ('7', {'runAsUser': 5, 'runAsGroup': 0}, '5:0'),
        ('7', {'runAsNonRoot': True}, '7:'),
        ('root', {'runAsNonRoot': True, 'runAsUser': 5}, '5:'),
    ],
)
async def test_run_as_user_wins_over_the_images_user(secured, of_image, context, user):
    assert (await secured(context, image=replace(IMAGE, user=of_image))).spec.root.user == user


@pytest.mark.parametrize(
    ('can', 'of_image', 'context', 'words'),
    [
        (ROOT, '', {}, 'container has runAsNonRoot and image will run as root'),
        (ROOT, '0:5', {}, 'container has runAsNonRoot and image will run as root'),
        (ROOT, 'web', {}, 'container has runAsNonRoot and image has non-numeric user (web)'),
        (SIMULATED, '7', {'runAsUser': 0}, "container's runAsUser breaks non-root policy"),
    ],
)
async def test_run_as_non_root_needs_a_user_that_is_surely_not_root(secured, *, can, of_image, context, words):
    started = await secured({'runAsNonRoot': True, **context}, can=can, image=replace(IMAGE, user=of_image))
    assert started.refusal.startswith(f'CreateContainerConfigError: {words}')


@pytest.mark.parametrize(
    ('layers', 'is_found'),
    [
        (['web'], True),
        ([None, 'web'], True),
        (['web', 'db'], True),
        (['db', 'web'], False),
        ([None], False),
        (['link', 'db'], True),
    ],
)
async def test_a_user_name_must_be_in_the_topmost_passwd_of_the_image(start, tmp_path, layers, is_found):
    for number, user in enumerate(layers):
        passwd = tmp_path / str(number) / 'etc/passwd'
        passwd.parent.mkdir(parents=True)
        if user == 'link':  # only the shim can follow it inside the image
            passwd.symlink_to('/elsewhere')
        elif user:
            passwd.write_text(f'{user}:x:5:5::/:/bin/sh\n')
    image = replace(IMAGE, user='web', layers=tuple(str(tmp_path / str(n)) for n in range(len(layers))))
    missing = (
        'CreateContainerError: failed to create container: unable to find user web: no matching entries in passwd file'
    )
    assert (await start(image=image)).refusal == ('' if is_found else missing)


async def test_a_container_has_the_groups_of_its_pod_and_of_its_volumes(start):
    pod = {'securityContext': {'fsGroup': 5, 'supplementalGroups': [6]}}
    spec = (await start(pod=pod, volume_groups=(6, 7))).spec
    assert (spec.groups, spec.root.merge_groups) == ([6, 7, 5], True)
    assert (await start(pod=pod, can=RANGE)).spec.groups == [6, 5, 0]  # the volumes keep the agent's group
    spec = (await start(pod={'securityContext': {'supplementalGroupsPolicy': 'Strict'}}, can=RANGE)).spec
    assert (spec.groups, spec.root.merge_groups) == ([], False)


async def test_a_program_gets_the_ids_and_capabilities_that_it_asks_for(secured):
    only_kill = {'capabilities': {'drop': ['ALL'], 'add': ['KILL']}}
    context = {'runAsUser': 5, 'runAsGroup': 6, **only_kill}
    spec = (await secured(context, image=PROGRAM, pod={'securityContext': {'fsGroup': 7}})).spec
    assert (spec.uid, spec.gid, spec.groups, spec.capabilities) == (5, 6, (7,), (5,))
    assert spec.facts.user == {'uid': 5, 'gid': 6, 'supplementalGroups': [6, 7]}
    assert (await secured(only_kill, can=RANGE)).spec.capabilities == (5,)


@pytest.mark.parametrize(
    ('can', 'image', 'context', 'reason', 'words'),
    [
        (SINGLE, IMAGE, {'privileged': True}, 'SecurityNotEnforced', 'this node agent is not root'),
        (RANGE, IMAGE, {'privileged': True}, 'SecurityNotEnforced', 'this node agent is not root'),
        (TRACED, IMAGE, {'privileged': True}, 'SecurityNotEnforced', 'no real privileges'),
        (TRACED, IMAGE, {'capabilities': {'add': ['NET_ADMIN']}}, 'SecurityNotEnforced', 'no real privileges'),
        (ROOT, IMAGE, {'appArmorProfile': {'type': 'RuntimeDefault'}}, 'SecurityNotEnforced', 'appArmorProfile'),
        (ROOT, IMAGE, {'capabilities': {'add': ['CAP_KILL']}}, 'UnknownCapability', 'leave out the prefix CAP_'),
    ],
)
async def test_a_setting_without_its_full_effect_gets_one_warning(secured, *, can, image, context, reason, words):
    started = await secured(context, can=can, image=image)
    assert started.remarks == [reason]
    assert words in started.events[reason]
    assert (await secured({}, can=can, image=image)).remarks == []


async def test_only_a_real_node_refuses_a_profile_that_it_cannot_apply(secured):
    context = {'seccompProfile': {'type': 'Localhost'}}
    assert (await secured(context)).refusal.startswith('CreateContainerError: seccompProfile Localhost')
    assert (await secured(context, can=SIMULATED)).refusal == ''


async def test_a_program_of_the_machine_gets_no_user_namespace(start):
    assert 'hostUsers false' in (await start(image=PROGRAM, can=BARE, pod={'hostUsers': False})).refusal


@pytest.mark.parametrize(
    ('level', 'is_root', 'host_users', 'is_refused'),
    [
        ('restricted', False, False, True),
        ('restricted', True, False, False),
        ('restricted', False, True, False),
        ('privileged', False, False, False),
    ],
)
async def test_a_restricted_pod_is_root_only_in_a_user_namespace_with_ids_of_its_own(
    start, monkeypatch, *, level, is_root, host_users, is_refused
):
    monkeypatch.setattr('knode.pods.steps.privileges.has_all_ids', lambda: is_root)
    started = await start(pod={'hostUsers': host_users}, level=level)
    assert ('image will run as root' in started.refusal) == is_refused


@pytest.mark.parametrize(
    ('can', 'kept', 'volume', 'words'),
    [
        (SINGLE, UserIdMode.RANGE, {'hostPath': {'path': '/data'}}, 'which it has lost'),
        (SINGLE, UserIdMode.RANGE, {'ephemeral': {}}, 'which it has lost'),
        (TRACED, UserIdMode.RANGE, {'persistentVolumeClaim': {'claimName': 'data'}}, 'which traced containers lack'),
        (SINGLE, UserIdMode.RANGE, {'emptyDir': {}}, None),
        (TRACED, UserIdMode.RANGE, {'emptyDir': {}}, None),
        (RANGE, UserIdMode.RANGE, {'ephemeral': {}}, None),
        (SINGLE, UserIdMode.SINGLE, {'ephemeral': {}}, None),
        (TRACED, UserIdMode.SINGLE, {'ephemeral': {}}, None),
    ],
)
async def test_a_container_with_one_id_is_kept_from_lasting_data_of_many_ids(start, *, can, kept, volume, words):
    started = await start(can=replace(can, kept_ids=kept), pod={'volumes': [{'name': 'v', **volume}]})
    assert (words in started.refusal) if words else (started.refusal == '')


async def test_a_host_program_can_be_kept_from_gaining_privileges(secured):
    assert (await secured({'allowPrivilegeEscalation': False}, can=ROOT, image=PROGRAM)).spec.no_new_privs
