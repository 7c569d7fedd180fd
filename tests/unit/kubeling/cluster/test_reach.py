"""The ranges of a new cluster avoid what the machine reaches."""

from functools import partial

import pytest

from kcore.ip import IPV4, ip_range
from knode.network.netns import links
from kubeling.cluster.container import inside
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import network, reach
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from kubeling.guard.addresses import targets
from tests.support.kubeling.cluster.directories import ENV, machine

__all__ = ['machine']
SERVERS = reach.servers
DEFAULTS = '10.244.0.0/16 10.96.0.0/16'
ALL_PRIVATE = '10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 100.64.0.0/10'


@pytest.fixture
def ranges(tmp_path, machine, monkeypatch):
    def choose(routes='', *, joins=False, **given):
        monkeypatch.setattr(reach, 'routes', partial(map, ip_range, routes.split()))
        layout = network.chosen(Layout(tmp_path), override(pod_network='private', **given), joins=joins)
        return f'{layout.cluster_cidr} {layout.service_cidr}'

    return choose


@pytest.mark.parametrize(
    ('routes', 'expected'),
    [
        ('10.1.0.0/16', DEFAULTS),
        ('0.0.0.0/1 128.0.0.0/1', DEFAULTS),
        ('0.0.0.0/1', DEFAULTS),
        ('10.244.0.0/16', '10.42.0.0/16 10.96.0.0/16'),
        ('10.244.3.7/32 10.96.0.0/12', '10.42.0.0/16 10.43.0.0/16'),
        ('10.0.0.0/8', '172.28.0.0/16 172.29.0.0/16'),
        ('10.0.0.0/8 0.0.0.0/1 128.0.0.0/1', '172.28.0.0/16 172.29.0.0/16'),
        ('10.0.0.0/8 172.28.0.0/15', '172.31.0.0/16 172.30.0.0/16'),
        ('10.0.0.0/8 172.16.0.0/12 192.168.0.0/16', '100.127.0.0/16 100.126.0.0/16'),
        (ALL_PRIVATE, DEFAULTS),
        (f'{ALL_PRIVATE} 10.96.0.10/32 10.244.9.0/24', '10.42.0.0/16 10.43.0.0/16'),
    ],
)
def test_a_new_cluster_takes_free_ranges_or_else_those_of_the_broadest_route(ranges, routes, expected):
    assert ranges(routes) == expected


@pytest.mark.parametrize(
    ('routes', 'expected'),
    [
        ('::/1 8000::/1', 'fd00:10:244::/56 fd00:10:96::/112'),
        ('fd00:10::/32', 'fd42:10:42::/56 fd42:10:43::/112'),
        ('fd00:10::/32 fd42:10::/32', 'fd42:11:f::/56 fd42:11:e::/112'),
        ('fc00::/7', '2001:db8:1f::/56 2001:db8:1e::/112'),
    ],
)
def test_the_ranges_of_ipv6_avoid_routes_too(ranges, routes, expected):
    assert ranges(routes, ip_family='ipv6') == expected


def test_a_named_range_may_lie_in_a_route_and_the_other_avoids_both(ranges):
    assert ranges('10.0.0.0/8', service_range='10.96.0.0/16') == '172.28.0.0/16 10.96.0.0/16'
    assert ranges('10.0.0.0/8', service_range='172.28.0.0/16') == '172.31.0.0/16 172.28.0.0/16'


def test_a_node_that_joins_keeps_the_usual_ranges_whatever_its_routes(ranges):
    assert ranges('10.0.0.0/8', joins=True) == DEFAULTS


@pytest.mark.parametrize('source', ['resolv.conf', 'behind-stub', 'KUBERNETES_SERVICE_HOST'])
def test_the_services_avoid_the_resolvers_and_the_api_of_an_outer_cluster(ranges, tmp_path, monkeypatch, source):
    monkeypatch.setattr(reach, 'servers', SERVERS)
    monkeypatch.setattr(targets, 'RESOLV_CONF', tmp_path / 'resolv.conf')
    monkeypatch.setattr(reach, 'BEHIND_STUBS', (tmp_path / 'missing', tmp_path / 'behind-stub'))
    monkeypatch.setenv('KUBERNETES_SERVICE_HOST', '10.96.0.1' if source.isupper() else 'api.test')
    targets.RESOLV_CONF.write_text('nameserver 127.0.0.53\n')
    (tmp_path / source).write_text('nameserver fe80::1%eth0\nnameserver 10.96.0.10\n')
    assert ranges() == '10.244.0.0/16 10.43.0.0/16'


def test_a_cluster_in_a_container_avoids_what_the_users_machine_reaches(ranges, tmp_path, monkeypatch):
    def start_cluster(*_, **__):
        raise ClusterError(ranges())

    monkeypatch.setattr('kubeling.cluster.lifecycle.start.start_cluster', start_cluster)
    monkeypatch.setattr(reach, 'around_container', [])
    monkeypatch.setattr(inside.log, 'setup', lambda *_, **__: None)
    monkeypatch.setattr(inside, '_host_address', lambda _: '')
    monkeypatch.setattr(inside.os, 'environ', {})
    answer = inside.start(tmp_path, StartRequest(override(), reached=('10.0.0.0/8',)), ENV)
    assert answer['error'] == '172.28.0.0/16 172.29.0.0/16'


@pytest.mark.parametrize(
    ('target', 'prefix', 'kind', 'is_reached'),
    [
        ('10.0.0.0', 8, links.UNICAST, True),
        ('fd11::', 16, links.UNICAST, True),
        ('10.1.2.3', 32, links.LOCAL, True),
        ('0.0.0.0', 0, links.UNICAST, False),
        *(('10.0.0.0', 8, kind, False) for kind in sorted(links.DEAD_ENDS)),
    ],
)
def test_a_route_counts_unless_it_is_the_default_or_a_dead_end(target, prefix, kind, is_reached):
    found = links.reached_by_route(links.route(target, prefix, 1, kind=kind).body)
    assert found == (ip_range(f'{target}/{prefix}') if is_reached else None)


def test_a_multicast_routers_entry_is_no_destination():
    assert links.reached_by_route(b'\x80' + links.route('10.0.0.0', 8, 1).body[1:]) is None


def test_routes_are_read_beyond_the_main_table_and_only_on_linux(monkeypatch):
    assert IPV4.range('127.0.0.1/32') in reach.routes()  # the table `local` has it
    monkeypatch.setattr(reach, 'IS_LINUX', False)
    assert reach.routes() == []
