"""The process that a container becomes: its command, variables, limits, names and neighbours."""

import socket
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from kclient.errors import ClientError
from kcore.contracts.programs import STAND_IN
from knode.images.catalogue import DEFAULT_PATH, stand_in
from knode.pods.steps import names
from knode.runtime.driver import Limits, Mount
from tests.support.knode.pods.starting import BARE, IMAGE, PROGRAM, RANGE, ROOT, SIMULATED, SINGLE, TRACED

C = {'name': 'c', 'image': 'app:1'}
OTHER = {'name': 'other', 'image': 'app:1'}
MI = 1 << 20


def variables(**values):
    return {'env': [{'name': name, 'value': value} for name, value in values.items()]}


@pytest.mark.parametrize(
    ('entrypoint', 'container', 'argv'),
    [
        (('ep',), {}, ['ep', 'serve']),
        (('ep',), {'args': ['a']}, ['ep', 'a']),
        (('ep',), {'command': ['x']}, ['x']),
        (('ep',), {'command': ['x'], 'args': ['a']}, ['x', 'a']),
        (('',), {}, ['serve']),
        (
            (),
            {'command': ['$(A)'], 'args': ['$(PATH)', '$(HOSTNAME)'], **variables(A='1')},
            ['1', '$(PATH)', '$(HOSTNAME)'],
        ),
    ],
)
async def test_command_replaces_the_entrypoint_and_args_replace_the_images_arguments(
    start, entrypoint, container, argv
):
    assert (await start(container, image=replace(IMAGE, entrypoint=entrypoint))).spec.argv == argv


async def test_a_container_without_any_command_is_not_created(start):
    started = await start(image=replace(IMAGE, cmd=()))
    assert started.refusal == 'CreateContainerError: no command specified'
    assert started.events == {'Failed': 'Error: no command specified'}


async def test_a_container_waits_while_the_api_cannot_tell_its_configuration(start):
    async def read(*_):
        raise ClientError('no answer')

    started = await start({'envFrom': [{'secretRef': {'name': 's'}}]}, node={'objects': SimpleNamespace(read=read)})
    assert started.refusal == 'CreateContainerConfigError: cannot read configuration: no answer'


async def test_the_pods_variables_win_over_the_images_and_those_over_the_nodes(start):
    image = replace(IMAGE, env={'A': 'image', 'B': 'image', 'HOSTNAME': '0.0.0.0'})
    env = (await start(variables(B='pod'), image=image)).spec.env
    assert [env[name] for name in ('A', 'B', 'HOSTNAME', 'PATH')] == ['image', 'pod', '0.0.0.0', DEFAULT_PATH]
    assert not {'HOME', 'POD_IPS', 'KUBELING_POD_DIR'} & env.keys()


@pytest.mark.parametrize(
    ('image', 'given', 'home'), [(IMAGE, '', None), (IMAGE, '/home/x', '/home/x'), (PROGRAM, '', '')]
)
async def test_an_empty_home_is_left_to_the_account_of_an_images_user(start, image, given, home):
    assert (await start(variables(HOME=given), image=image)).spec.env.get('HOME') == home


async def test_a_variable_may_come_from_a_file_in_an_empty_dir(start):
    pod = {'volumes': [{'name': 'v', 'emptyDir': {}}]}
    ((await start(pod=pod)).state.paths.volumes / 'v/settings').write_text("KEY='1'")
    source = {'fileKeyRef': {'volumeName': 'v', 'path': 'settings', 'key': 'KEY'}}
    assert (await start({'env': [{'name': 'A', 'valueFrom': source}]}, pod=pod)).spec.env['A'] == '1'


@pytest.mark.parametrize(
    ('image', 'address'),
    [(IMAGE, None), (PROGRAM, '127.64.0.2'), (replace(IMAGE, id=f'{STAND_IN}nginx'), '127.64.0.2')],
)
async def test_only_a_program_of_the_machine_or_a_stand_in_is_told_its_address(start, image, address):
    assert (await start(image=image)).spec.env.get('POD_IP') == address


async def test_a_program_with_two_addresses_is_told_both(start):
    addresses = SimpleNamespace(host_ips=lambda ip: (ip,), addresses_of=lambda ip: (ip, 'fd00::2'))
    env = (await start(image=PROGRAM, node={'addresses': addresses})).spec.env
    assert (env['POD_IP'], env['POD_IPS']) == ('127.64.0.2', '127.64.0.2,fd00::2')


@pytest.mark.parametrize(('of_image', 'of_pod', 'cwd'), [('', '', '/'), ('/app', '', '/app'), ('/app', '/w', '/w')])
async def test_working_dir_wins_over_the_images_directory(start, of_image, of_pod, cwd):
    assert (await start({'workingDir': of_pod}, image=replace(IMAGE, cwd=of_image))).spec.cwd == cwd


@pytest.mark.parametrize(('can', 'user', 'is_own'), [(ROOT, None, True), (ROOT, 1000, False), (SINGLE, 1000, True)])
async def test_a_program_starts_in_a_home_that_its_user_can_enter(start, can, user, is_own):
    started = await start({'securityContext': {'runAsUser': user}}, image=PROGRAM, can=can)
    home = str(started.state.paths.work('c')) if is_own else '/'
    assert (started.spec.cwd, started.spec.env['HOME']) == (home, home)
    assert started.spec.env['KUBELING_VOLUMES'] == str(started.state.paths.volumes)


async def test_a_stand_in_inherits_no_time_zone_from_the_agent_and_a_program_does(start, monkeypatch):
    monkeypatch.setenv('TZ', 'Asia/Tokyo')
    assert (await start(image=PROGRAM)).spec.env['TZ'] == 'Asia/Tokyo'
    assert 'TZ' not in (await start(image=stand_in('busybox'))).spec.env


async def test_the_image_gives_the_root_the_stop_signal_and_its_borrowed_paths(start):
    started = await start(image=replace(IMAGE, stop_signal='SIGQUIT', volumes=('/data',), borrowed=('/usr',)))
    facts = started.spec.facts
    assert (facts.image, facts.image_id, facts.stop_signal, facts.own_root) == ('app:1', 'sha256:app', 3, True)
    assert (started.spec.root.layers, started.spec.root.volumes) == (IMAGE.layers, ('/data',))
    assert started.mounts['/usr'] == Mount('/usr', '/usr', read_only=True, recursive=True)
    assert facts.mounts == len(started.spec.mounts)


async def test_a_restarted_container_begins_with_the_files_of_its_image(start):
    upper = Path((await start()).spec.root.upper)
    (upper / 'written').mkdir(parents=True)
    await start(attempt=1)
    assert not (upper / 'written').exists()


@pytest.mark.parametrize(
    ('pod', 'kind', 'runs_once'),
    [
        ({}, 'main', False),
        ({'restartPolicy': 'Never'}, 'main', True),
        ({'containers': [OTHER], 'ephemeralContainers': [C]}, 'ephemeral', True),
        (
            {'containers': [OTHER], 'initContainers': [C | {'restartPolicy': 'Always'}], 'restartPolicy': 'Never'},
            'sidecar',
            False,
        ),
    ],
)
async def test_the_driver_is_told_which_containers_must_not_run_twice(start, pod, kind, runs_once):
    spec = (await start(pod=pod)).spec
    assert (spec.facts.kind, spec.runs_once) == (kind, runs_once)


@pytest.mark.parametrize(('tty', 'stdin'), [(True, False), (False, True)])
async def test_a_container_gets_the_terminal_and_the_input_that_it_asks_for(start, tty, stdin):
    spec = (await start({'tty': tty, 'stdin': stdin})).spec
    assert (spec.tty, spec.stdin) == (tty, stdin)


@pytest.mark.parametrize(
    ('image', 'can', 'pod', 'shared'),
    [
        (IMAGE, ROOT, {}, set()),
        (IMAGE, ROOT, {'shareProcessNamespace': True}, {'share_pids'}),
        (IMAGE, ROOT, {'hostPID': True}, {'host_pids'}),
        (IMAGE, ROOT, {'hostIPC': True}, {'host_ipc'}),
        (IMAGE, TRACED, {}, set()),
        (IMAGE, TRACED, {'hostPID': True}, {'host_pids', 'share_pids'}),
        (PROGRAM, ROOT, {}, {'share_pids', 'host_ipc'}),
        (PROGRAM, ROOT, {'containers': [C, OTHER]}, set()),
        (PROGRAM, ROOT, {'initContainers': [OTHER]}, {'share_pids', 'host_ipc'}),
        (PROGRAM, ROOT, {'initContainers': [OTHER | {'restartPolicy': 'Always'}]}, {'host_ipc'}),
        (PROGRAM, ROOT, {'containers': [OTHER], 'ephemeralContainers': [C | {'image': 'host:/bin/true'}]}, set()),
    ],
)
async def test_a_container_shares_processes_and_ipc_only_as_its_pod_asks(start, image, can, pod, shared):
    started = await start(image=image, can=can, pod=pod)
    assert {name for name in ('share_pids', 'host_pids', 'host_ipc') if getattr(started.spec, name)} == shared
    assert ('/proc' in started.mounts) == (can is TRACED and 'hostPID' in pod)


@pytest.mark.parametrize('can', [ROOT, TRACED])
@pytest.mark.parametrize(
    ('image', 'pod', 'of_machine'),
    [
        (IMAGE, {}, False),
        (IMAGE, {'ephemeralContainers': [OTHER | {'securityContext': {'privileged': True}}]}, False),
        (IMAGE, {'initContainers': [OTHER | {'securityContext': {'privileged': True}}]}, True),
        (PROGRAM, {}, True),
    ],
)
async def test_on_a_private_node_host_pid_ends_at_a_pod_that_may_not_reach_the_machine(
    start, can, image, pod, of_machine
):
    started = await start(image=image, can=can, pod={'hostPID': True, **pod}, node={'pod_network': 'private'})
    assert started.spec.host_pids == of_machine
    assert started.spec.share_pids or of_machine
    assert ('/proc' in started.mounts) == (can is TRACED and of_machine)


async def test_an_ephemeral_container_joins_the_running_attempt_of_its_target(start, make_record):
    pod = {'containers': [OTHER], 'ephemeralContainers': [C | {'targetContainerName': 'other'}]}
    ended = make_record('other', ended=1)
    assert (await start(pod=pod, records=[ended, make_record('other', 1)])).spec.pids_of == 'other1'
    refusal = (await start(pod=pod, records=[ended])).refusal
    assert refusal == 'CreateContainerConfigError: unable to find target container other'


async def test_a_container_that_sees_the_machines_processes_unasked_gets_a_warning(start):
    can = replace(ROOT, refusals={'pids': 'the kernel refuses'})
    assert (await start(can=can)).events['SharedProcesses'].endswith('the kernel refuses')
    assert (await start(can=can, pod={'hostPID': True})).remarks == []
    assert (await start()).remarks == []


async def test_a_container_gets_its_own_limits_and_the_totals_of_its_pod(start):
    def sized(container, cpu, memory):
        return container | {'resources': {'limits': {'cpu': cpu, 'memory': memory}, 'requests': {'cpu': '100m'}}}

    node = {'pod_pids': 50, 'allocatable': {'memory': '1000Mi'}}
    spec = (await start(pod={'containers': [sized(C, '1', '100Mi'), sized(OTHER, '2', '50Mi')]}, node=node)).spec
    totals = {'pod_pids': 50, 'pod_cpu_milli': 3000, 'pod_memory_bytes': 150 * MI, 'pod_cpu_request_milli': 200}
    assert spec.limits == Limits(1000, 100, 100 * MI, **totals)
    assert (spec.oom_score_adj, spec.resizable) == (900, True)
    assert spec.facts.resources['limits'] == {'cpu': '1', 'memory': '100Mi'}
    spec = (await start(node=node)).spec
    assert (spec.limits, spec.oom_score_adj, spec.resizable) == (Limits(pod_pids=50), 1000, False)


@pytest.mark.parametrize(('before', 'total'), [({'memory': '90Mi'}, 190), ({'memory': '20Mi'}, 150), ({}, 0)])
async def test_a_start_does_not_shrink_the_pod_below_a_container_that_is_not_resized_yet(
    start, make_record, before, total
):
    containers = [c | {'resources': {'limits': {'memory': size}}} for c, size in ((C, '100Mi'), (OTHER, '50Mi'))]
    running = make_record('other', facts={'resources': {'limits': before}})
    started = await start(pod={'containers': containers}, records=[running])
    assert started.spec.limits.pod_memory_bytes == total * MI


@pytest.mark.parametrize(('image', 'name'), [(IMAGE, 'RLIMIT_NOFILE'), (PROGRAM, 'RLIMIT_DATA')])
async def test_an_image_may_open_many_files_and_a_programs_memory_is_bounded(start, image, name):
    started = await start({'resources': {'limits': {'memory': '64Mi'}}}, image=image)
    assert started.spec.rlimits.keys() == {'RLIMIT_CORE', name}


@pytest.mark.parametrize(
    ('pod', 'own_network', 'name'),
    [
        ({}, True, 'p'),
        ({'hostname': 'h', 'subdomain': 's', 'setHostnameAsFQDN': True}, True, 'h.s.default.svc.test'),
        ({'hostNetwork': True, 'nodeName': 'n1'}, True, 'n1'),
        ({'hostNetwork': True, 'nodeName': 'n1'}, False, ''),
    ],
)
async def test_the_host_name_is_the_same_in_the_kernel_the_variable_and_the_files(start, pod, own_network, name):
    files = {'/etc/hosts': f'127.0.1.1\t{socket.gethostname()}\n'}
    started = await start(pod=pod, own_network=own_network, node={'cluster_domain': 'test'}, files=files)
    shown = name or socket.gethostname()
    assert (started.spec.hostname, started.spec.env['HOSTNAME']) == (name, shown)
    assert Path(started.mounts['/etc/hostname'].source).read_text() == f'{shown}\n'
    assert Path(started.mounts['/etc/hosts'].source).read_text().endswith(f'\t{shown}\n')


@pytest.mark.parametrize(
    ('policy', 'own_network', 'server'),
    [
        ('ClusterFirst', True, '10.96.0.10'),
        ('ClusterFirst', False, '127.96.0.10'),
        ('Default', True, '10.96.0.0'),
        ('Default', False, '127.0.0.53'),
    ],
)
async def test_a_container_gets_a_name_server_that_its_network_reaches(start, policy, own_network, server):
    node = {'pod_dns': '10.96.0.10', 'cluster_dns': '127.96.0.10', 'dns_relay': '10.96.0.0'}
    files = {'/etc/resolv.conf': 'nameserver 127.0.0.53\n'}
    started = await start(pod={'dnsPolicy': policy}, own_network=own_network, node=node, files=files)
    assert f'nameserver {server}\n' in Path(started.mounts['/etc/resolv.conf'].source).read_text()


@pytest.mark.parametrize('pod', [{'dnsPolicy': 'Default'}, {'hostNetwork': True}])
async def test_the_relay_and_not_cluster_dns_stands_in_for_the_machines_resolver(start, pod):
    node = {'pod_dns': '10.96.0.10', 'dns_relay': '10.96.0.0'}
    started = await start(pod=pod, own_network=True, node=node, files={'/etc/resolv.conf': 'nameserver 127.0.0.53\n'})
    assert Path(started.mounts['/etc/resolv.conf'].source).read_text() == 'nameserver 10.96.0.0\n'


@pytest.mark.parametrize(('server', 'given'), [('10.96.0.53', '10.96.0.0'), ('10.97.0.53', '10.97.0.53')])
async def test_the_relay_stands_in_for_a_resolver_that_the_clusters_ranges_hide(start, server, given):
    node = {'dns_relay': '10.96.0.0', 'node_network': SimpleNamespace(covers=lambda ip: ip.startswith('10.96.'))}
    files = {'/etc/resolv.conf': f'nameserver {server}\n'}
    started = await start(pod={'dnsPolicy': 'Default'}, own_network=True, node=node, files=files)
    assert Path(started.mounts['/etc/resolv.conf'].source).read_text() == f'nameserver {given}\n'


async def test_a_program_of_the_machine_asks_no_daemon_of_the_machine_for_names(start):
    resolved = {'/etc/nsswitch.conf': 'passwd: files systemd\nhosts: resolve [!UNAVAIL=return] files dns\n'}
    mount = (await start(image=PROGRAM, files=resolved)).mounts['/etc/nsswitch.conf']
    assert Path(mount.source).read_text() == 'passwd: files systemd\nhosts: files dns\n'
    assert '/etc/nsswitch.conf' not in (await start(files=resolved)).mounts
    plain = {'/etc/nsswitch.conf': 'hosts:    files dns\n'}
    assert '/etc/nsswitch.conf' not in (await start(image=PROGRAM, files=plain)).mounts


async def test_a_program_of_the_machine_does_not_find_nscd_unless_it_mounts_that(start, tmp_path, monkeypatch):
    daemon = tmp_path / 'run/nscd'
    monkeypatch.setattr(names, 'NSCD', daemon)
    assert str(daemon) not in (await start(image=PROGRAM)).mounts
    daemon.mkdir(parents=True)
    assert not [*Path((await start(image=PROGRAM)).mounts[str(daemon)].source).iterdir()]
    assert str(daemon) not in (await start()).mounts
    above = {'volumeMounts': [{'name': 'v', 'mountPath': str(daemon.parent)}]}
    started = await start(above, image=PROGRAM, pod={'volumes': [{'name': 'v', 'emptyDir': {}}]})
    assert str(daemon) not in started.mounts


async def test_a_read_only_root_leaves_only_the_hosts_file_of_etc_writable(start):
    def writable(started):
        return {target for target, mount in started.mounts.items() if target.startswith('/etc') and not mount.read_only}

    assert writable(await start({'securityContext': {'readOnlyRootFilesystem': True}})) == {'/etc/hosts'}
    assert writable(await start()) == {'/etc/hosts', '/etc/hostname', '/etc/resolv.conf'}
    assert writable(await start(image=PROGRAM)) == {'/etc/hosts'}
    assert writable(await start(image=PROGRAM, can=BARE)) == set()


def with_privileged_init(**init):
    return {'containers': [OTHER], 'initContainers': [C | {'securityContext': {'privileged': True}} | init]}


@pytest.mark.parametrize(
    ('can', 'pod', 'is_covered'),
    [
        *((can, with_privileged_init(), True) for can in (SINGLE, RANGE, TRACED)),
        (ROOT, with_privileged_init(), False),
        (SIMULATED, with_privileged_init(), False),
        (RANGE, with_privileged_init(securityContext={}), False),
        (RANGE, with_privileged_init(restartPolicy='Always'), False),
        (
            RANGE,
            {'containers': [OTHER], 'initContainers': [C, *with_privileged_init(name='first')['initContainers']]},
            False,
        ),
    ],
)
async def test_without_root_a_privileged_init_container_writes_sysctls_into_files(start, can, pod, is_covered):
    for attempt, value in enumerate(('10\n', '60\n')):
        started = await start(can=can, pod=pod, attempt=attempt, files={'/proc/sys/vm/swappiness': value})
    covers = {path: Path(file).read_text() for path, file in started.spec.root.sysctls.items()}
    assert covers == ({'/proc/sys/vm/swappiness': '60\n'} if is_covered else {})


@pytest.mark.parametrize(
    ('name', 'written', 'is_lacking'),
    [
        ('max_map_count', '61', True),
        ('max_map_count', '60', False),
        ('max_map_count', '59', False),
        ('swappiness', '59\n', True),
        ('swappiness', '60', False),
        ('swappiness', '1; reboot', False),
    ],
)
async def test_a_later_container_is_warned_of_a_sysctl_that_the_machine_lacks(start, name, written, is_lacking):
    files = {f'/proc/sys/vm/{name}': '60\n'}
    init = await start(can=RANGE, pod=with_privileged_init(), files=files)
    Path(init.spec.root.sysctls[f'/proc/sys/vm/{name}']).write_text(written)
    init.state.paths.work('c').rename(init.state.paths.work('init'))
    main = await start(can=RANGE, pod=with_privileged_init(name='init') | {'containers': [C]}, files=files)
    assert main.remarks == (['SysctlNotSet'] if is_lacking else [])
    assert (f'vm.{name}=60' in main.events.get('SysctlNotSet', '')) == is_lacking
