"""Shapes, ports and addresses of local clusters."""

import itertools
import json
import socket
from dataclasses import asdict
from ipaddress import IPv4Network
from pathlib import Path

import pytest

from kcontrol.config import ControlConfig
from kcore.env import Env
from kcore.statefile import read_state
from knode.images.settings import open_images
from knode.network.proxy.gate import may_reach
from knode.node.config import NodeConfig
from kubeling.cluster.archives.saved.index import read_settings
from kubeling.cluster.directory import claims
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.lifecycle.ports import choose
from kubeling.cluster.lifecycle.preparation import check_ports, layout_for
from kubeling.cluster.machines.lone_node import image_sources
from kubeling.cluster.plan import ClusterPlan, arguments, node_flags
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import ADDRESSES, PORTS, Layout
from kubeling.cluster.settings.model import SETTINGS, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides, override
from kubeling.cluster.settings.values import comma_list, comma_set
from tests.support.ports import free_port

ENV = Env.real()


def start(data: Path, *, in_terminals: bool = False, **given: object) -> Layout:
    return layout_for(data, override(**given), ENV, in_terminals=in_terminals)


def test_the_first_api_server_listens_on_6443(tmp_path: Path) -> None:
    assert start(tmp_path).api_urls() == ['https://127.0.0.1:6443']


def test_no_two_components_share_an_address(tmp_path: Path) -> None:
    layout = start(tmp_path, stores=9, nodes=20)
    components = ClusterPlan(layout, ENV).components()
    addresses = [layout.address(c.role, c.number) for c in components] + [layout.store_http(n) for n in range(1, 10)]
    assert len(addresses) == len(set(addresses))


def test_every_component_listens_where_the_address_table_says(tmp_path: Path) -> None:
    layout = start(tmp_path, stores=9, nodes=20)
    for component in ClusterPlan(layout, ENV).components():
        addresses = [layout.address(component.role, component.number)]
        addresses += [layout.store_http(component.number)] if component.role == 'store' else []
        for address in addresses:
            assert layout.owner(*address).startswith(component.role)


def test_the_address_ranges_and_ports_of_different_owners_do_not_overlap() -> None:
    blocks = [IPv4Network(f'127.{first}.0.0/11') for first in ADDRESSES.values()]
    assert not any(one.overlaps(other) for one, other in itertools.combinations(blocks, 2))
    ports = [port for owned in PORTS.values() for port in owned]
    assert len(ports) == len(set(ports))


def test_loopback_addresses_reserved_for_the_user_belong_to_no_cluster(tmp_path: Path) -> None:
    layout = Layout(tmp_path)
    for address in (('127.0.0.1', 5432), ('127.0.0.1', layout.port_base), ('127.1.2.3', 80), ('192.0.2.1', 80)):
        assert not layout.owner(*address)
    assert not any(may_reach(address) for address in ('127.0.0.1', '127.63.255.254'))
    assert all(may_reach(f'127.{first}.0.1') for first in ADDRESSES.values())


def test_clusters_a_hundred_ports_apart_share_no_pod_service_or_node_address(tmp_path: Path) -> None:
    one = Layout(tmp_path, ClusterSettings(port_base=6400))
    two = Layout(tmp_path, ClusterSettings(port_base=6500))
    assert one.cluster_cidr != two.cluster_cidr
    assert one.service_cidr != two.service_cidr
    assert one.node_address(1) != two.node_address(1)


def test_a_data_directory_remembers_its_layout(tmp_path: Path) -> None:
    first = start(tmp_path, stores=1, nodes=3, port_base=7000)
    first.save(ENV)
    assert start(tmp_path) == first


def test_the_number_of_nodes_may_change(tmp_path: Path) -> None:
    start(tmp_path).save(ENV)
    assert start(tmp_path, nodes=5).settings.nodes == 5


def test_api_processes_share_one_port_until_their_number_is_changed(tmp_path: Path) -> None:
    start(tmp_path, apis=16).save(ENV)
    kept = start(tmp_path)
    assert (kept.settings.apis, kept.api_urls()) == (16, ['https://127.0.0.1:6443'])
    assert start(tmp_path, apis=1) == Layout(tmp_path)
    ports = [url.rpartition(':')[2] for url in start(tmp_path, in_terminals=True).api_urls()]
    assert ports == ['6446', '6444', '6445', '6443']


def test_api_processes_have_separate_audit_logs(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv('KAPI_AUDIT_LOG_PATH', 'audit')
    first, second = (c.command for c in ClusterPlan(start(tmp_path, apis=2), ENV).components() if c.role == 'api')
    assert '--audit-log-path' not in first
    assert '--audit-log-path audit-2' in second


def test_api_processes_keep_standard_output_as_their_audit_log(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv('KAPI_AUDIT_LOG_PATH', '-')
    _, second = (c.command for c in ClusterPlan(start(tmp_path, apis=2), ENV).components() if c.role == 'api')
    assert '--audit-log-path' not in second


def test_omitted_controllers_and_scheduler_stay_omitted_until_the_option_changes(tmp_path: Path) -> None:
    def runs(**flags: tuple[str, ...]) -> tuple[bool, bool]:
        layout = start(tmp_path, **flags)
        manager = next(c for c in ClusterPlan(layout, ENV).components() if c.role == 'manager')
        ClusterPlan(layout, ENV).prepare()
        layout.save(ENV)
        config = ControlConfig.load(manager.flags, prog='manager')
        return config.wants('deployment'), config.scheduler

    assert runs(without=comma_set('scheduler, controllers')) == runs() == (False, False)
    assert runs(without=comma_set('scheduler')) == (True, False)
    assert runs(without=comma_set('')) == (True, True)
    with pytest.raises(ClusterError, match='--without must be'):
        runs(without=comma_set('nodes'))


def test_the_sources_of_images_are_kept_and_may_change(tmp_path: Path) -> None:
    start(tmp_path, image_sources=comma_list('registry, catalogue')).save(ENV)
    assert start(tmp_path).settings.image_sources == ('registry', 'catalogue')
    assert start(tmp_path, image_sources=comma_list('catalogue')).settings.image_sources == ('catalogue',)
    with pytest.raises(ClusterError, match='--image-sources'):
        start(tmp_path, image_sources=comma_list('registry,registry'))


@pytest.mark.parametrize(
    ('written', 'sources'),
    [
        ({}, ('registry',)),
        ({'image_sources': ['registry', 'catalogue'], 'stand_in_writes': 'layer'}, ('registry',)),
        ({'image_sources': ['catalogue', 'registry']}, ('catalogue', 'registry')),
        ({'image_sources': ['catalogue']}, ('catalogue',)),
    ],
)
def test_an_older_cluster_has_stand_ins_only_if_it_has_named_them(
    tmp_path: Path, written: dict[str, object], sources: tuple[str, ...]
) -> None:
    (tmp_path / 'cluster.json').write_text(json.dumps({'stores': 3, 'nodes': 2, **written}))
    for settings in (start(tmp_path).settings, read_settings(written)):
        assert (settings.image_sources, settings.stand_in_files) == (sources, 'own')
    assert start(tmp_path / 'new').settings.image_sources == ('registry',)


def test_only_an_older_cluster_pulls_with_the_users_logins_unasked(tmp_path: Path) -> None:
    def has_logins(layout: Layout) -> bool:
        flags = {'name': 'n', 'kubeconfig': 'unused', 'data-dir': str(tmp_path / 'n'), **node_flags(layout)}
        images = open_images(NodeConfig.load(arguments(flags), prog='node'), ENV).registry
        assert images is not None
        return images.place.docker_config is not None

    assert not has_logins(start(tmp_path / 'new'))
    assert has_logins(start(tmp_path / 'new', user_logins=True))
    (tmp_path / 'cluster.json').write_text('{"stores": 3}')
    assert has_logins(start(tmp_path))
    assert not has_logins(start(tmp_path, user_logins=False))


def test_mirrors_and_plain_registries_are_kept_until_they_are_cleared(tmp_path: Path) -> None:
    mirrors = ('http://a.test', 'r.test=https://b.test/r', 'https://c.test')
    start(tmp_path, registry_mirrors=mirrors, insecure_registries=('d.test:5000',)).save(ENV)
    kept = start(tmp_path)
    assert node_flags(kept.changed(override(image_sources=()))) == {
        'registry-mirrors': 'docker.io=http://a.test https://c.test,r.test=https://b.test/r',
        'insecure-registries': 'd.test:5000',
        'sandbox': 'auto',
        'stand-in-writes': 'layer',
        'stand-in-files': 'own',
    }
    assert start(tmp_path, registry_mirrors=()).settings.registry_mirrors == ()


def test_a_joined_node_keeps_its_image_sources_but_not_the_former_default(tmp_path: Path) -> None:
    assert image_sources(tmp_path, Overrides(), ENV) == ('registry',)
    for given, kept in ((('catalogue',), ('catalogue',)), (('registry', 'catalogue'), ('registry',))):
        assert image_sources(tmp_path, override(image_sources=given), ENV) == given
        assert image_sources(tmp_path, Overrides(), ENV) == kept


@pytest.mark.parametrize(('flag', 'value'), [('stores', 5), ('port_base', 9000)])
def test_settings_that_the_stored_data_depend_on_cannot_change(tmp_path: Path, flag: str, value: int) -> None:
    start(tmp_path).save(ENV)
    with pytest.raises(ClusterError, match='--data-dir'):
        start(tmp_path, **{flag: value})


@pytest.mark.parametrize(
    ('flag', 'value'),
    [
        ('stores', 0),
        ('stores', 10),
        ('nodes', -1),
        ('simulated_nodes', 20_001),
        ('apis', 0),
        ('port_base', 80),
    ],
)
def test_an_invalid_number_is_refused_with_the_name_of_its_flag(tmp_path: Path, flag: str, value: int) -> None:
    with pytest.raises(ClusterError, match='--' + SETTINGS[flag].option):
        start(tmp_path, **{flag: value})


@pytest.mark.parametrize('text', ['{"stores":', '', '[]', '{"stores": "3"}', '{"members": 3}'])
def test_a_damaged_cluster_file_is_named(tmp_path: Path, text: str) -> None:
    (tmp_path / 'cluster.json').write_text(text)
    with pytest.raises(ClusterError, match=r'cluster\.json is damaged'):
        start(tmp_path)


def test_a_socket_name_that_only_looks_like_an_address_claim_is_ignored() -> None:
    with socket.socket(socket.AF_UNIX) as stray:
        stray.bind(f'\0{claims.PREFIX}mine')
        assert 'mine' not in [claim.data for claim in claims.claims(ENV)]


def test_a_data_directory_with_a_long_name_claims_its_addresses_too(tmp_path: Path, base: int) -> None:
    deep = tmp_path / ('x y' * 60) / 'end'
    refused = pytest.raises(ClusterError, match=rf'x y/end \(--port-base {base}')
    with claims.held(Layout(deep, ClusterSettings(port_base=base)), ENV), refused:
        claims.check(Layout(tmp_path, ClusterSettings(port_base=base + 3200)), ENV)


def test_a_new_cluster_takes_the_next_ports_that_are_free(tmp_path: Path, base: int) -> None:
    with claims.held(Layout(tmp_path / 'one', ClusterSettings(port_base=base)), ENV):
        second = Layout(tmp_path / 'two', ClusterSettings(port_base=base))
        chosen = choose(second, ENV, movable=True)
        assert chosen.port_base > base
        assert chosen.block != second.block
        assert choose(second, ENV, movable=False) == second


def test_agents_take_other_ports_if_the_usual_ones_are_bound_on_all_addresses(tmp_path: Path, base: int) -> None:
    layout = Layout(tmp_path, ClusterSettings(port_base=base))
    with socket.socket() as kubelet:
        kubelet.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        kubelet.bind((layout.spare_address, 10248))  # stands for 0.0.0.0, which would be in other clusters' way
        kubelet.listen()
        chosen = choose(layout, ENV, movable=False)
    assert chosen.address('node', 1) == (layout.node_address(1), layout.port_base + 80)
    flags = dict(
        zip(*[iter(next(c for c in ClusterPlan(chosen, ENV).components() if c.role == 'node').flags)] * 2, strict=True)
    )
    assert [flags[f].rpartition(':')[2] for f in ('--listen', '--healthz-listen', '--dns-listen')] == [
        str(layout.port_base + n) for n in (80, 81, 82)
    ]
    assert choose(chosen, ENV, movable=False).agent_ports == 0


def test_a_taken_port_is_reported_with_a_remedy(tmp_path: Path) -> None:
    with socket.socket() as taken:
        taken.bind(('127.0.0.1', 0))
        taken.listen()
        layout = Layout(tmp_path, ClusterSettings(port_base=taken.getsockname()[1] - 3))
        with pytest.raises(
            ClusterError, match=f'api-1 needs 127.0.0.1:{layout.port_base + 3}, which is taken.*port-base'
        ):
            check_ports(layout, [Component('api-1', 'api', 1, ())])


@pytest.mark.parametrize('sign', ['mover-id', 'roster.json', 'pki.20260101', 'store-1.77'])
def test_an_outdated_store_is_not_started_when_the_cluster_file_is_lost(tmp_path: Path, sign: str) -> None:
    (tmp_path / 'store-1').mkdir()
    assert start(tmp_path).settings.stores == 3
    (tmp_path / sign).touch()
    with pytest.raises(ClusterError, match=f'has {sign}, but no cluster'):
        start(tmp_path)


def test_every_flipped_bit_of_the_cluster_file_is_detected(tmp_path: Path) -> None:
    Layout(tmp_path).save(ENV)
    whole = (tmp_path / 'cluster.json').read_bytes()
    for at, byte in enumerate(whole):
        with pytest.raises(ValueError, match='checksum'):
            Layout.parse(tmp_path, whole[:at] + bytes([byte ^ 1]) + whole[at + 1 :])


def test_unknown_keys_are_reported_as_those_of_a_newer_release(tmp_path: Path) -> None:
    (tmp_path / 'cluster.json').write_text('{"stores": 3, "zones": 2}')
    with pytest.raises(ClusterError, match=r'newer release \(unknown keys: zones\)'):
        start(tmp_path)


def test_every_version_of_the_cluster_file_opens(tmp_path: Path) -> None:
    """Each version has added keys. They are written back with their values."""
    written: dict[str, object] = {}
    for added in (
        {'stores': 1, 'nodes': 1, 'apis': 1, 'managers': 1, 'port_base': 7440, 'members': (9,)},
        {'name': 'shop'},
        {'image_sources': ('catalogue',)},
        {'agent_ports': 7520},
        {'registry_mirrors': ('a=b',), 'insecure_registries': ('b',)},
        {'storage': '', 'machine': 'm', 'uid': 'u', 'ip': '10.0.0.1', 'tls_sans': (), 'network': '', 'labels': ''},
        {'shared_api_port': True},
        {'simulated_nodes': 5000},
        {'machine_programs': 'refuse', 'taints': ('a:NoSchedule',), 'disable_agent': True, 'backup_keep': 3}
        | {f'backup_{name}': name for name in ('schedule', 'dir', 'passphrase_file', 'copy_dir', 'command')},
        {'without': ('scheduler',)},
        {'pod_network': 'private', 'pod_range': '10.1.0.0/16', 'service_range': '10.2.0.0/16'}
        | {'published': ('8080:80',), 'mounts': ('/a:/b',), 'component_pods': True},
        {'devices': ('gpu=2',)},
        {'registry': True, 'registry_port': 5001, 'node_names': ('kind-control-plane',)},
        {'single_process': True},
        {'is_kind': True, 'component_flags': ('node=pods=9',), 'cluster_domain': 'c.test'}
        | {'node_mounts': ('node-1=/c:/d',), 'registry_logins': '{}'},
        {'stand_in_writes': 'machine'},
        {'pace': 'kubernetes'},
        {'stand_in_files': 'machine', 'user_logins': False},
    ):
        written |= added
        read = asdict(Layout.parse(tmp_path, json.dumps(written).encode()))
        read |= read.pop('settings')
        assert read.items() >= written.items()
    Layout.parse(tmp_path, json.dumps(written).encode()).save(ENV)
    assert read_state(ENV.disk, tmp_path / 'cluster.json').items() >= json.loads(json.dumps(written)).items()


def test_a_single_process_has_one_manager_and_one_api_server_until_the_option_changes(tmp_path: Path) -> None:
    start(tmp_path, single_process=True).save(ENV)
    assert (start(tmp_path).settings.single_process, start(tmp_path).settings.managers) == (True, 1)
    with pytest.raises(ClusterError, match='2 API processes do not fit into one'):
        start(tmp_path, apis=2)
    assert start(tmp_path, single_process=False, apis=2).settings.managers == 2
    assert not start(tmp_path, in_terminals=True).settings.single_process


def test_the_pace_is_kept_until_the_option_changes(tmp_path: Path) -> None:
    def paced_roles(**options: str) -> set[str]:
        layout = start(tmp_path, nodes=1, stores=1, **options)
        ClusterPlan(layout, ENV).prepare()
        layout.save(ENV)
        return {c.role for c in ClusterPlan(layout, ENV).components() if '--pace kubernetes' in c.command}

    assert paced_roles() == set()
    assert paced_roles(pace='kubernetes') == paced_roles() == {'api', 'manager', 'node'}
    assert paced_roles(pace='kubeling') == set()


def test_a_registry_and_its_port_are_kept_until_the_options_change(tmp_path: Path) -> None:
    def flags(**options: int) -> list[str]:
        layout = start(tmp_path, nodes=1, **options)
        ClusterPlan(layout, ENV).prepare()
        layout.save(ENV)
        wanted = ('--port', '--registry-port')
        return [
            c.flags[i + 1] for c in ClusterPlan(layout, ENV).components() for i, f in enumerate(c.flags) if f in wanted
        ]

    assert start(tmp_path, registry=True).registry_host == 'localhost:6455'
    assert flags() == []
    port = free_port()
    assert flags(registry_port=port) == flags() == [str(port)] * 2
    assert flags(registry=False) == []
    with pytest.raises(ClusterError, match='6443 is reserved'):
        flags(registry_port=6443)
    with socket.create_server(('127.0.0.1', port)), pytest.raises(ClusterError, match='port with --registry-port'):
        flags(registry=True)
