"""What the usual programs list in a traced pod: its sockets, routes and interfaces, and none of the machine's."""

import contextlib

import pytest

from tests.support.knode.network.traced_hosts import POD, SERVER, Hosts
from tests.support.knode.network.two_hosts import FAR

pytestmark = pytest.mark.needs('userns', 'busybox', 'ip')

GATEWAY = '10.244.0.1'
SOCKETS = """
web = create_server(('', 80))
admin = create_server(('127.0.0.1', 9000))
names = socket(type=SOCK_DGRAM)
names.bind(('', 53))
client = create_connection(('10.96.0.9', 443), source_address=('', 5000))
local = socket(AF_UNIX)
local.bind('\\0own')
local.listen()
"""


@pytest.fixture
def hosts(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Hosts(stack, tmp_path)


def outputs(hosts, *commands, after=''):
    """The lines that each shell command prints in a pod, with single spaces. after: code that the pod runs first."""
    script = '; echo ===; '.join(commands)
    lines = hosts.output(f'{after}\nimport os\nos.system({script!r})', gateway=GATEWAY)
    text = '\n'.join(' '.join(line.split()) for line in lines)
    return [part.strip().splitlines() for part in text.split('===')]


def test_a_pod_lists_only_its_own_sockets_with_the_addresses_that_it_has_used(hosts):
    hosts.serve(hosts.machine)
    assert hosts.pod(SERVER, address='10.244.1.2').stdout.readline() == 'listening\n'
    hosts.routes.set(('10.96.0.9', 443), [('10.244.1.2', 8080)])
    commands = 'busybox netstat -tuan', 'ss -Htuan', 'ss -Hltnp sport = :80', 'ss -Hxl'
    netstat, ss, [web], [unix] = outputs(hosts, *commands, after=SOCKETS)
    ends = [[local, '0.0.0.0:*'] for local in ('0.0.0.0:53', '0.0.0.0:80', '127.0.0.1:9000')]
    ends = sorted([*ends, [f'{POD}:5000', '10.96.0.9:443']])
    assert sorted(row.split()[3:5] for row in netstat[2:]) == ends
    assert sorted(row.split()[4:6] for row in ss) == ends
    assert 'users:(("python' in web
    assert ' @own ' in unix


def test_a_pod_lists_only_its_own_interfaces_and_routes(hosts):
    hosts.serve(hosts.far)
    wanted = {
        'ls /sys/class/net': ['eth0', 'lo'],
        'cat /sys/class/net/eth0/address': ['0a:58:0a:f4:00:05'],
        'busybox ifconfig | grep -o "^[a-z0-9]*"': ['eth0', 'lo'],
        'busybox route -n | tail -n +3': [f'0.0.0.0 {GATEWAY} 0.0.0.0 UG 0 0 0 eth0'],
        'ip route': [f'default via {GATEWAY} dev eth0 src {POD}'],
        f'ip route get {FAR}': [f'{FAR} via {GATEWAY} dev eth0 src {POD}'],
        'ip route get 10.244.1.2': [f'10.244.1.2 via {GATEWAY} dev eth0 src {POD}'],
        'ip neighbour; busybox arp -n': [],
        'ip -brief address': ['lo UP 127.0.0.1/16', f'eth0 UP {POD}/32'],
    }
    meet = f's = socket(); s.setsockopt(SOL_SOCKET, SO_BINDTODEVICE, b"eth0"); s.connect(({FAR!r}, 8080))'
    assert dict(zip(wanted, outputs(hosts, *wanted, after=meet), strict=True)) == wanted
