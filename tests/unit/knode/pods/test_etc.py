"""Files of /etc that tell a container of its pod."""

import pytest

from knode.pods.volumes import etc


def test_a_hosts_file_names_the_pod_and_its_aliases(make_pod):
    aliases = [{'ip': '1.2.3.4', 'hostnames': ['a', 'b']}]
    text = etc.hosts(make_pod(hostname='h', subdomain='s', hostAliases=aliases), ('127.64.0.2',), 'unused')
    assert text.startswith('# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n')
    assert '\n127.64.0.2\th.s.default.svc.cluster.local\th\n' in text
    assert text.endswith('\n# Entries added by HostAliases.\n1.2.3.4\ta\tb\n')


def test_an_overridden_host_name_is_the_pods_only_name_in_its_hosts_file(make_pod):
    assert etc.hosts(make_pod(subdomain='s', hostnameOverride='a.b'), ('127.64.0.2',), '').endswith(
        '\n127.64.0.2\ta.b\n'
    )


def test_a_pod_of_the_host_network_keeps_the_hosts_of_its_machine(make_pod):
    text = etc.hosts(make_pod(hostNetwork=True), ('10.0.0.1',), '127.0.0.1 machine\n')
    assert text == '# Kubernetes-managed hosts file (host network).\n127.0.0.1 machine\n'


def test_the_hosts_file_of_a_pod_on_a_private_nodes_network_says_so(make_pod):
    text = etc.hosts(make_pod(hostNetwork=True, nodeName='one'), ('10.0.0.1',), 'unused', own_network=True)
    assert text.startswith('# Kubernetes-managed hosts file (host network).\n')
    assert text.endswith('\n10.0.0.1\tone\n')


@pytest.mark.parametrize(
    ('spec', 'name'),
    [
        ({}, 'p'),
        ({'hostname': 'h'}, 'h'),
        ({'hostname': 'h', 'subdomain': 's'}, 'h'),
        ({'hostname': 'h', 'subdomain': 's', 'setHostnameAsFQDN': True}, 'h.s.default.svc.cluster.local'),
        ({'setHostnameAsFQDN': True}, 'p'),
        ({'hostNetwork': True}, ''),
        ({'hostname': 'h', 'subdomain': 's', 'hostnameOverride': 'a.b'}, 'a.b'),
        ({'hostname': 'x' * 62 + '-y'}, 'x' * 62),
    ],
)
def test_a_pod_has_its_own_host_name(make_pod, spec, name):
    assert etc.hostname(make_pod(**spec)) == name


INHERITED = 'search home\nnameserver 9.9.9.9\noptions ndots:1 rotate\n'
OF_MACHINE = etc.parse(INHERITED)


@pytest.mark.parametrize(
    ('spec', 'text'),
    [
        ({}, INHERITED),
        ({'dnsPolicy': 'ClusterFirst'}, INHERITED),
        ({'dnsConfig': {'options': [{'name': 'rotate', 'value': ''}]}}, INHERITED),
        (
            {'dnsPolicy': 'None', 'dnsConfig': {'nameservers': ['1.1.1.1'], 'searches': ['a.b']}},
            'search a.b\nnameserver 1.1.1.1\n',
        ),
        (
            {
                'dnsPolicy': 'Default',
                'dnsConfig': {
                    'nameservers': ['1.1.1.1'],
                    'searches': ['home', 'work'],
                    'options': [{'name': 'ndots', 'value': '3'}, {'name': 'debug'}],
                },
            },
            'search home work\nnameserver 9.9.9.9\nnameserver 1.1.1.1\noptions ndots:3 rotate debug\n',
        ),
    ],
)
def test_a_pod_configures_its_resolver(make_pod, spec, text):
    assert etc.resolver(make_pod(**spec), OF_MACHINE).text == text


CLUSTER = 'nameserver 127.96.0.10\n'
DOMAINS = 'search default.svc.cluster.local svc.cluster.local cluster.local'


@pytest.mark.parametrize(
    ('spec', 'text'),
    [
        ({}, f'{DOMAINS} home\n{CLUSTER}options ndots:5\n'),
        ({'dnsPolicy': 'ClusterFirst', 'hostNetwork': True}, INHERITED),
        ({'dnsPolicy': 'ClusterFirstWithHostNet', 'hostNetwork': True}, f'{DOMAINS} home\n{CLUSTER}options ndots:5\n'),
        ({'dnsPolicy': 'Default'}, INHERITED),
        ({'dnsPolicy': 'None', 'dnsConfig': {'nameservers': ['1.1.1.1']}}, 'nameserver 1.1.1.1\n'),
        ({'dnsConfig': {'nameservers': ['1.1.1.1', '2.2.2.2', '3.3.3.3'], 'searches': ['work', 'cluster.local'],
                        'options': [{'name': 'ndots', 'value': '2'}, {'name': 'edns0'}]}},
         f'{DOMAINS} home work\n{CLUSTER}nameserver 1.1.1.1\nnameserver 2.2.2.2\noptions ndots:2 edns0\n'),
    ],
)  # fmt: skip
def test_dns_policies_use_the_clusters_name_server_and_search_domains_if_it_has_one(make_pod, spec, text):
    assert etc.within_limits(etc.resolver(make_pod(**spec), OF_MACHINE, '127.96.0.10')).text == text


@pytest.mark.parametrize(
    ('of_machine', 'inherited'),
    [
        ('search .', ''),
        ('search a.test. . b.test a.test', 'search a.test b.test\n'),
        ('search a.test\ndomain b.test\nsortlist 10.0.0.0', 'search a.test\n'),
        ('search a.test\nsearch\tb.test', 'search b.test\n'),
        ('# search a\r\n; search b\r\n nameserver 1.1.1.1 # mine\r\nnameserver\r\n', 'nameserver 1.1.1.1\n'),
        ('options ndots:1 edns0\noptions ndots:2', 'options ndots:2 edns0\n'),
    ],
)
def test_the_machines_settings_are_read_as_a_kubelet_reads_them(make_pod, of_machine, inherited):
    assert etc.resolver(make_pod(dnsPolicy='Default'), etc.parse(of_machine)).text == inherited


def test_only_servers_that_are_addresses_get_forwarded_queries():
    servers = ['1.1.1.1#one.test', 'dns.test', '1.1.1.1:53', 'fe80::1%a#b', 'fe80::1%eth0', '::1', '1.1.1.1']
    assert etc.parse(''.join(f'nameserver {server}\n' for server in servers)).addresses == servers[-3:]


@pytest.mark.parametrize(
    ('searches', 'kept'),
    [
        ([f'd{n}' for n in range(33)], slice(32)),
        (['x' * 254, 'y' * 253], slice(1, None)),
        ([f'{n:0100}' for n in range(21)], slice(20)),
    ],
)
def test_search_domains_beyond_the_limits_are_left_out_and_reported(searches, kept):
    wanted = etc.Resolver(searches=tuple(searches))
    applied = etc.within_limits(wanted)
    assert list(applied.searches) == searches[kept]
    [message] = etc.omissions(wanted, applied)
    assert message.endswith(f'the applied search line is: {" ".join(searches[kept])}')


@pytest.mark.parametrize('server', ['127.0.0.53', '0.0.0.0', 'fe80::1%eth0', ''])
def test_a_server_that_a_pod_cannot_reach_is_replaced_by_the_clusters(server):
    found = etc.without_local_servers(etc.parse(f'nameserver {server}\nsearch lan\n'), '127.96.0.10', lambda _: False)
    assert found.text == 'search lan\nnameserver 127.96.0.10\n'


@pytest.mark.parametrize(
    ('servers', 'relay', 'expected'),
    [
        ('10.96.0.10', '10.96.0.0', '10.96.0.0'),
        ('10.96.0.53 192.0.2.1 127.0.0.53', '10.96.0.0', '10.96.0.0 192.0.2.1'),
        ('192.0.2.1 fd00::53', '10.96.0.0', '192.0.2.1 10.96.0.0'),
        ('192.0.2.1 no-address', '10.96.0.0', '192.0.2.1'),
        ('192.0.2.1', 'fd00:10:96::', 'fd00:10:96::'),
    ],
)
def test_the_relay_takes_the_place_of_each_server_that_a_pod_cannot_reach(servers, relay, expected):
    found = etc.without_local_servers(etc.Resolver(tuple(servers.split())), relay, lambda ip: ip.startswith('10.96.'))
    assert ' '.join(found.servers) == expected


def test_a_long_pod_name_is_cut_in_the_same_way_in_its_full_name(make_pod):
    pod = make_pod(subdomain='s')
    short = 'h' * 62
    pod['metadata']['name'] = f'{short}-x'
    assert (etc.hostname(pod), etc.domain_name(pod, 'test')) == (short, f'{short}.s.default.svc.test')
