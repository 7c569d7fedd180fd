"""Which manifests fail on Kubernetes with every image, each beside the nearest manifest that may run."""

import pytest

from knode.pods import impossible
from knode.pods.ports import port_number
from knode.pods.volumes.nesting import mount_points

READ_ONLY = 'read-only file system'
NO_DIRECTORY = 'not a directory'
ITEMS = [{'key': 'k', 'path': 'file'}, {'key': 'k', 'path': 'dir/inner'}]
VOLUMES = {
    'empty': {'emptyDir': {}},
    'other': {'emptyDir': {}},
    'listed': {'configMap': {'items': ITEMS}},
    'second': {'secret': {'items': ITEMS}},
    'optional': {'configMap': {'items': ITEMS, 'optional': True}},
    'unread': {'configMap': {}},
    'read': {'configMap': {}},
    'token': {
        'projected': {'sources': [{'serviceAccountToken': {'path': 'file'}}, {'downwardAPI': {'items': ITEMS[1:]}}]}
    },
    'host': {'hostPath': {}},
    'hostfile': {'hostPath': {'type': 'File'}},
    'hostdir': {'hostPath': {'type': 'Directory'}},
    'claim': {'persistentVolumeClaim': {}},
}


def mount(text):
    """A volumeMount from `VOLUME[/SUBPATH] PATH [ro]`. A subPath with `$` is an expression."""
    source, path, *flags = text.split()
    name, _, sub_path = source.partition('/')
    return {
        'name': name,
        'mountPath': path,
        'subPathExpr' if '$' in sub_path else 'subPath': sub_path,
        'readOnly': bool(flags),
    }


def start_error(mounts='', env=None, pod=None, **fields):
    c = {'name': 'c', 'volumeMounts': [mount(text) for text in mounts.split(',') if text], **fields}
    spec = {'containers': [c], 'volumes': [{'name': name, **source} for name, source in VOLUMES.items()], **(pod or {})}
    return impossible.start_error(spec, c, env or {}, {'read': ['file']}).rpartition(': ')[2]


@pytest.mark.parametrize(
    ('mounts', 'why'),
    [
        ('host /', 'it is the root of the container'),
        ('empty /a/..', 'it is the root of the container'),
        ('empty /proc', 'it cannot be mounted because it is not of type proc'),
        ('host /proc', ''),
        ('claim /proc', ''),
        ('host /proc/sys', 'it cannot be mounted because it is inside /proc'),
        ('hostfile /proc/meminfo', ''),
        ('empty /process', ''),
        ('empty /sys/new', READ_ONLY),
        ('empty /sys/fs/cgroup', ''),
        ('host /sys/new', ''),
        ('other /sys, empty /sys/new', ''),
        # A mount point cannot be created in a volume that has only read-only mounts.
        ('empty /a, other /a/b', ''),
        ('empty /a ro, other /a/b', READ_ONLY),
        ('empty /a ro, other /a/b, empty /writable', ''),
        ('empty /a ro, other /a/b, empty/b /c ro', ''),
        ('empty /a ro, other /a/b, empty/$(X) /c ro', ''),
        ('empty /a ro, other /a/..b', ''),
        ('host /a ro, other /a/b', ''),
        ('listed /etc', READ_ONLY),
        ('read /etc', READ_ONLY),
        ('token /etc', READ_ONLY),
        ('unread /etc', ''),
        ('optional /etc', ''),
        ('listed /dev', READ_ONLY),
        # A kubelet makes a directory for each mount point in a volume of API objects.
        ('listed /a, empty /a/new/deep', ''),
        ('listed /a, empty /a/file', ''),
        ('listed /a, second/file /a/new', NO_DIRECTORY),
        ('listed /a, second/dir /a/new', ''),
        ('listed /a, second/missing /a/new', ''),
        ('listed /a, second/$(X) /a/new', ''),
        ('listed /a, hostfile /a/new', NO_DIRECTORY),
        ('listed /a, hostdir /a/new', ''),
        ('listed /a, hostfile/sub /a/new', ''),
        ('listed/file /a, empty /a/b', NO_DIRECTORY),
        ('hostfile /a, empty /a/b', NO_DIRECTORY),
        ('listed/dir /a, hostdir /a/inner', NO_DIRECTORY),
        ('listed/dir /a, hostfile /a/other', READ_ONLY),
    ],
)
def test_a_mount_fails_only_if_runc_refuses_it_with_every_image(mounts, why):
    assert start_error(mounts) == why


@pytest.mark.parametrize(
    ('mounts', 'field', 'path', 'why'),
    [
        ('', 'workingDir', 'app', 'Cwd must be an absolute path'),
        ('', 'workingDir', '/app', ''),
        ('empty /a', 'workingDir', '/a/new', ''),
        ('listed /a', 'workingDir', '/a', ''),
        ('listed /a', 'workingDir', '/a/dir', ''),
        ('listed /a', 'workingDir', '/a/..data', ''),
        ('listed /a', 'workingDir', '/a/di', READ_ONLY),
        ('listed /a', 'workingDir', '/a/file', NO_DIRECTORY),
        ('token /a', 'workingDir', '/a/file', NO_DIRECTORY),
        ('read/file /a', 'workingDir', '/a', NO_DIRECTORY),
        ('read/file /a', 'workingDir', '/a/b', NO_DIRECTORY),
        ('empty /a', 'terminationMessagePath', '/a/end', ''),
        ('empty /a', 'terminationMessagePath', '/a', NO_DIRECTORY),
        ('listed /a', 'terminationMessagePath', '/a/end', READ_ONLY),
        ('', 'terminationMessagePath', '/sys/end', READ_ONLY),
    ],
)
def test_the_working_directory_and_the_termination_file_need_a_place_among_the_mounts(mounts, field, path, why):
    assert start_error(mounts, **{field: path}) == why


def test_mount_points_are_those_of_all_containers_directly_inside_a_volume():
    main = {'volumeMounts': [mount(text) for text in ('v /a', 'w /a/b/c/', 'x a/b/c/d', 'y /ab', 'z /a/..data')]}
    init = {'volumeMounts': [mount('v /x'), mount('w /x/y')]}
    assert mount_points({'containers': [main], 'initContainers': [init]}) == {'v': {'b/c', 'y'}, 'w': {'d'}}


def memory(size):
    return {'resources': {'limits': {'memory': size}}}


@pytest.mark.parametrize(
    ('given', 'why'),
    [
        (memory('1Mi'), 'unable to set memory limit to 1048576 (memory limit too low?)'),
        ({'pod': memory('1Mi')}, 'unable to set memory limit to 1048576 (memory limit too low?)'),
        (memory('1025Ki'), ''),
        (memory('0'), ''),
        ({'env': {'A': 'x\0y'}}, 'contains nul byte (\\x00)'),
        ({'env': {'A': 'xy'}}, ''),
        ({'command': ['']}, 'executable file not found in $PATH'),
        ({'command': ['x', '']}, ''),
    ],
)
def test_a_process_cannot_start_without_memory_or_a_program_or_with_a_nul_byte(given, why):
    assert start_error(**given) == why


@pytest.mark.parametrize(
    ('size', 'volume', 'fails'),
    [
        ('128m', 'kube-api-access-x', True),
        ('8192', 'kube-api-access-x', True),
        ('8193', 'kube-api-access-x', False),
        ('0', 'kube-api-access-x', False),
        ('128m', 'data', False),
    ],
)
def test_the_token_volume_does_not_fit_into_a_memory_limit_of_two_pages(size, volume, fails):
    why = impossible.volume_error({'containers': [memory(size)], 'volumes': [{'name': volume}]})
    assert why.startswith(f'MountVolume.SetUp failed for volume "{volume}" : no space left') if fails else why == ''


def named(length):
    return {'hostname': 'h' * (length - len('.s.default.svc.test')), 'subdomain': 's', 'setHostnameAsFQDN': True}


@pytest.mark.parametrize(
    ('spec', 'words'),
    [
        (named(65), '64 characters is the max, 65 characters requested'),
        (named(64), ''),
        (named(65) | {'setHostnameAsFQDN': False}, ''),
        ({'securityContext': {'runAsGroup': 5}}, 'user group "5" is specified without user'),
        ({'securityContext': {'runAsGroup': 5, 'runAsUser': 0}}, ''),
        ({'securityContext': {'sysctls': [{'name': 'a.b', 'value': 'on'}]}}, 'write /proc/sys/a/b: invalid argument'),
        ({'securityContext': {'sysctls': [{'name': 'a.b', 'value': '1 2'}]}}, ''),
    ],
)
def test_a_sandbox_needs_a_short_name_a_user_for_its_group_and_numbers_for_sysctls(make_pod, spec, words):
    why = impossible.sandbox_error(make_pod(**spec), 'test')
    assert words in why if words else why == ''


PORTS = {'ports': [{'containerPort': 1}, {'name': 'web', 'containerPort': 8080}]}


@pytest.mark.parametrize(('port', 'number'), [(1, 1), (65535, 65535), ('web', 8080), ('81', 81)])
def test_a_port_is_a_number_or_the_name_of_one_of_the_containers(port, number):
    assert port_number(PORTS, port) == number


@pytest.mark.parametrize(
    ('port', 'why'),
    [
        ('web', ''),
        ('db', 'strconv.Atoi: parsing "db": invalid syntax'),
        (0, 'invalid port number: 0'),
        ('65536', 'invalid port number: 65536'),
    ],
)
def test_a_probe_or_a_hook_with_an_unknown_port_can_never_run(port, why):
    for kind in ('httpGet', 'tcpSocket'):
        assert impossible.probe_error(PORTS | {'livenessProbe': {kind: {'port': port}}}, 'livenessProbe') == why
    assert impossible.hook_error(PORTS | {'lifecycle': {'preStop': {'httpGet': {'port': port}}}}, 'preStop') == why


def test_a_hook_cannot_use_a_tcp_socket():
    c = {'lifecycle': {'postStart': {'tcpSocket': {'port': 80}}}}
    assert impossible.hook_error(c, 'postStart').startswith('invalid handler')
    assert impossible.hook_error(c, 'preStop') == ''
