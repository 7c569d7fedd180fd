"""The table of what a machine gives containers, and the command that would change it."""

import errno
from unittest.mock import Mock

import pytest

from kcore.contracts.capabilities import CAPABILITIES_ANNOTATION
from knode.node.linux.userns import UserIdMode
from knode.runtime import capabilities
from knode.runtime.capabilities import capability_rows, encode_rows
from knode.runtime.driver import Capabilities
from knode.runtime.shim import probe
from knode.runtime.shim.refusal import ImageRefusal, RefusalCause
from kubeling.cluster.reports.capabilities import tables
from tests.support.containers.sysctls import IN_DOCKER, IN_PODMAN, UBUNTU, Settings

NO_NAMESPACE = dict.fromkeys(('mounts', 'pids', 'network'), 'no user namespace')
NOT_FOR_USER = ImageRefusal(RefusalCause.NO_USER_NAMESPACE, '1000')
NO_OVERLAY = ImageRefusal(RefusalCause.NO_OVERLAY, '/mnt/c: invalid argument')
EMULATED = 'a single user id in each container (others and file permissions are emulated)'
NO_REGISTRY = ImageRefusal(RefusalCause.NO_REGISTRY)


def rows(ids, refusals=(), images=None, **settings):
    can = Capabilities(ids=ids, refusals=dict(refusals))
    found = capability_rows(can, images, Settings(**settings))
    return {row.what: (row.have, row.remedy) for row in found}


@pytest.fixture(autouse=True)
def user(monkeypatch):
    """Replace the id and the name of the user who runs the tests by those of an ordinary one."""
    monkeypatch.setattr('os.geteuid', lambda: 1000)
    monkeypatch.setattr(capabilities, '_name_of_user', lambda: 'ann')


KEPT = '>> /etc/sysctl.d/99-kubeling.conf"'
DOCKER = (
    'docker run --security-opt seccomp=unconfined --security-opt apparmor=unconfined '
    '--security-opt systempaths=unconfined …'
)


@pytest.mark.parametrize(
    ('settings', 'remedy'),
    [
        ({'user__max_user_namespaces': '0'}, f'sh -c "sysctl -w user.max_user_namespaces=15000 {KEPT}'),
        (IN_DOCKER, f'(on the host) {DOCKER}'),
        (IN_DOCKER | UBUNTU,
         f'(on the host) sh -c "sysctl -w kernel.apparmor_restrict_unprivileged_userns=0 {KEPT} && {DOCKER}'),
        ({'user__max_user_namespaces': '100'}, ''),
    ],
)  # fmt: skip
def test_a_machine_without_user_namespaces_names_a_lasting_remedy_for_each_cause(settings, remedy):
    found = rows(None, NO_NAMESPACE, NOT_FOR_USER, **settings)
    assert found['images'] == ('stand-ins only (the kernel gives user 1000 no user namespace)', remedy)
    assert found['network'] == ("the machine's (no user namespace)", remedy)
    assert found['users'] == ("only the user id of the node's agent", remedy)


def test_the_remedy_for_images_fits_the_reason():
    assert '--data-dir' in rows(UserIdMode.SINGLE, images=NO_OVERLAY)['images'][1]
    assert rows(None, NO_NAMESPACE, images=NO_REGISTRY, **UBUNTU)['images'][1] == ''


def test_a_node_that_asks_no_registry_still_runs_loaded_images():
    have, _ = rows(UserIdMode.SINGLE, images=NO_REGISTRY)['images']
    assert have.startswith('stand-ins and loaded images')


def test_a_masked_proc_has_a_remedy_only_in_docker():
    found = rows(UserIdMode.SINGLE, {'pids': 'refused', 'network': 'read-only'}, **IN_DOCKER)
    assert found['processes'][1] == found['network'][1] == f'(on the host) {DOCKER}'
    assert rows(UserIdMode.SINGLE, {'pids': 'refused'}, **UBUNTU)['processes'][1] == ''


def test_a_long_remedy_is_printed_once_below_the_table():
    said = encode_rows(capability_rows(Capabilities(refusals=NO_NAMESPACE), NOT_FOR_USER, Settings(**IN_DOCKER)))
    [text] = tables([{'metadata': {'name': 'n', 'annotations': {CAPABILITIES_ANNOTATION: said}}}])
    assert text.splitlines()[1].endswith('[1]')
    assert text.splitlines()[-1] == f'[1] (on the host) {DOCKER}'
    assert text.count(DOCKER) == 1


def test_the_options_of_podman_are_advised_only_to_a_user_who_runs_podman(monkeypatch):
    why = ImageRefusal(RefusalCause.NO_POD, 'sethostname: Operation not permitted')
    said = encode_rows(
        capability_rows(Capabilities(ids=UserIdMode.TRACED), None, Settings(**IN_PODMAN), why_traced=why)
    )
    nodes = [{'metadata': {'name': 'n', 'annotations': {CAPABILITIES_ANNOTATION: said}}}]
    assert '(on the host) podman run --security-opt' in tables(nodes)[0]
    monkeypatch.setenv('KUBELING_CONTAINER_DATA', '/data')
    assert 'podman run' not in tables(nodes)[0]


def test_a_kernel_without_the_newer_mount_calls_isolates_nothing(monkeypatch):
    lacking = Mock(side_effect=OSError(errno.ENOSYS, 'Function not implemented'))
    monkeypatch.setattr(probe, 'kernel', Mock(restrict=lacking, MS_REC=0, MS_PRIVATE=0))
    assert probe.look() == dict.fromkeys(
        ('mounts', 'users', 'pids', 'images'), 'the kernel lacks system calls of Linux 5.12'
    )


@pytest.mark.parametrize(
    ('tool', 'ranges', 'remedy'),
    [
        (None, [], 'apt install uidmap'),
        ('/usr/bin/newuidmap', [], 'usermod --add-subuids 100000-165535 --add-subgids 100000-165535 ann'),
        ('/usr/bin/newuidmap', [(100000, 65536)], ''),
    ],
)
def test_a_user_with_a_single_id_is_shown_the_command_that_gives_more(monkeypatch, tool, ranges, remedy):
    monkeypatch.setattr('shutil.which', lambda name: tool)
    monkeypatch.setattr(capabilities, 'subordinate_ranges', lambda path: ranges)
    assert rows(UserIdMode.SINGLE)['users'] == (EMULATED, remedy)
    assert rows(UserIdMode.RANGE)['users'] == ('65536 user ids in each container', '')


def test_a_node_with_a_single_id_warns_only_if_it_may_not_trace():
    refusals = {'permissions': 'ptrace is refused'}
    assert 'no file permissions: ptrace is refused' in rows(UserIdMode.SINGLE, refusals)['users'][0]
    [(reason, text)] = capabilities.node_warnings(Capabilities(ids=UserIdMode.SINGLE, refusals=refusals))
    assert reason == 'SingleUser'
    assert 'file permissions are not checked' in text
    assert list(capabilities.node_warnings(Capabilities(ids=UserIdMode.SINGLE))) == []


def test_low_ports_are_listed_only_while_the_kernel_restricts_them():
    assert rows(UserIdMode.RANGE, net__ipv4__ip_unprivileged_port_start='1024')['ports'][1].endswith(f'start=0 {KEPT}')
    shared = rows(None, NO_NAMESPACE, net__ipv4__ip_unprivileged_port_start='1024')
    assert shared['ports'][0] == 'pods cannot listen below 1024'
    assert 'ports' not in rows(UserIdMode.RANGE, net__ipv4__ip_unprivileged_port_start='0')


@pytest.mark.parametrize(
    ('why', 'remedy'),
    [(NOT_FOR_USER, DOCKER), (NO_OVERLAY, '--data-dir'), (None, '--sandbox auto')],
)
def test_a_traced_node_says_that_it_isolates_nothing_and_how_to_get_namespaces(why, remedy):
    row = capability_rows(Capabilities(ids=UserIdMode.TRACED), None, Settings(**IN_DOCKER), why_traced=why)[0]
    assert row.have == f'tracing, which is no isolation ({why or "on request"})'
    assert remedy in row.remedy


def test_a_node_that_keeps_a_single_id_for_its_data_says_how_to_get_a_range(monkeypatch):
    monkeypatch.setattr(capabilities, 'best_user_id_mode', lambda: UserIdMode.RANGE)
    can = Capabilities(ids=UserIdMode.SINGLE, kept_ids=UserIdMode.SINGLE, refusals={})
    [row] = [row for row in capability_rows(can, None, Settings()) if row.what == 'users']
    assert row.have == f'{EMULATED}, as when the data were written'
    assert row.remedy == capabilities.TO_RANGE
