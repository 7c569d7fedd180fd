"""The kernel's policy rules without an agent, across agents, and at size."""

import asyncio
from ipaddress import IPv4Network

import pytest

from kcore.ip import FAMILIES, ip_address
from knode.network.netns.firewall import Firewall
from knode.network.policy.plan import Policy
from knode.node.linux.permits import Permit, merge_ranges

PODS = IPv4Network('127.64.0.0/24')
A = '127.64.0.2'
REMOTE = '127.64.9.2'


def spans(*texts):
    return merge_ranges((int(ip_address(t.split('-')[0])), int(ip_address(t.split('-')[-1]))) for t in texts)


async def admits(networks, client):
    """Whether the policy admits a client: its handshake then ends before one that the node starts later."""
    attempt = asyncio.ensure_future(networks.connect(A, 80, client=client))
    for _ in range(3):
        (await networks.connect(A, 80)).close()
    await asyncio.wait([attempt], timeout=0.05)
    if attempt.cancel():
        return False
    attempt.result().close()
    return True


@pytest.mark.needs('userns')
async def test_firewall_rules_outlive_their_agent_until_the_next_one_installs_its_own(networks, pod):
    await (await pod(networks, A)).do('listen', 'web', '0.0.0.0', 80)
    clients = [REMOTE, '127.0.0.1', '127.64.0.1']

    async def admitted():
        return [c for c in clients if await admits(networks, c)]

    with await networks.netfilter() as sock:
        await Firewall(sock, PODS, '').update({A: frozenset({Permit(spans(REMOTE))})}, {})
    with await networks.netfilter() as sock:
        firewall = Firewall(sock, PODS, '')
        assert await admitted() == [REMOTE]
        await firewall.update({A: frozenset({Permit(spans('127.0.0.1')), Permit(spans(REMOTE), 'TCP', ())})}, {})
        assert await admitted() == ['127.0.0.1']
        await firewall.update({}, {})
        assert await admitted() == clients
        assert not Firewall(sock, PODS, '').inherited


@pytest.mark.needs('userns')
async def test_a_policy_with_more_rules_than_fit_one_transaction_is_enforced(networks, pod):
    await (await pod(networks, A)).do('listen', 'web', '0.0.0.0', 80)
    first = int(ip_address(REMOTE))
    even = Permit(tuple((n, n) for n in range(first, first + 20_000, 2)))
    permits = frozenset({even, *(Permit(spans('127.9.0.1'), 'TCP', ((p, p),)) for p in range(1, 1000))})
    everywhere = dict.fromkeys(map(str, PODS.hosts()), permits)
    with await networks.netfilter() as sock:
        firewall = Firewall(sock, PODS, '')
        clients = ('127.64.80.2', '127.64.80.3', '127.9.0.1')
        updating = asyncio.ensure_future(firewall.update(everywhere, everywhere))
        turns = 0
        while not updating.done():
            await asyncio.sleep(0)
            turns += 1
        await updating
        assert turns > 3, 'other tasks run between the transactions'
        assert [await admits(networks, c) for c in clients] == [True, False, True]
        await firewall.update({A: permits - {even}}, {})
        assert [await admits(networks, c) for c in clients] == [False, False, True]


@pytest.mark.parametrize(
    ('cidr', 'exceptions', 'expected'),
    [('1.0.0.9/24', ['1.0.0.0/30', '1.0.0.128/25', '1.0.0.192/26'], ['1.0.0.4-1.0.0.127']),
     ('0.0.0.0/0', [], ['0.0.0.0-255.255.255.255']), ('garbage', [], []),
     ('::/64', ['::8000:0:0:0/65'], ['::1:0:0-::7fff:ffff:ffff:ffff']),
     ('2.0.0.0/8', ['1.0.0.0/9', '4.0.0.0/8'], ['2.0.0.0-2.255.255.255']), ('2.0.0.0/8', ['garbage'], [])],
)  # fmt: skip
def test_ip_blocks_become_address_ranges_even_if_they_were_stored_without_validation(cidr, exceptions, expected):
    spec = {'policyTypes': ['Ingress'], 'ingress': [{'from': [{'ipBlock': {'cidr': cidr, 'except': exceptions}}]}]}
    policy = Policy({'metadata': {'namespace': 'd'}, 'spec': spec}, lambda group: (), FAMILIES)
    assert [*policy.permits('Ingress', ())] == [Permit(spans(*expected))]
