"""Which addresses an `ipBlock` of a NetworkPolicy includes, for the agents and for `kctl why`."""

import pytest

from kapi.why.peers import include
from kcore.ip import FAMILIES
from knode.network.policy.plan import Policy
from knode.node.linux.permits import is_permitted

MACHINE = '127.128.0.1'
TRANSLATED = '64:ff9b:1::7f80:1'
PRIVATE = ['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '169.254.0.0/16']


@pytest.mark.parametrize(
    ('cidr', 'exceptions', 'address', 'included'),
    [
        ('0.0.0.0/0', PRIVATE, MACHINE, False),
        ('0.0.0.0/0', PRIVATE, '127.0.0.1', False),
        ('0.0.0.0/0', PRIVATE, '198.51.100.1', True),
        *(('0.0.0.0/0', [one], MACHINE, False) for one in PRIVATE[:3]),
        ('0.0.0.0/0', ['169.254.169.254/32', '10.244.0.0/16'], MACHINE, True),
        ('0.0.0.0/0', [], MACHINE, True),
        ('127.0.0.0/8', ['127.9.0.0/16'], MACHINE, True),
        ('172.16.0.0/12', [], MACHINE, False),
        ('::/0', ['fc00::/7'], TRANSLATED, False),
        ('::/0', ['fc00::/7'], '2001:db8::1', True),
        ('::/0', ['fe80::/10'], TRANSLATED, True),
    ],
)
async def test_a_block_without_a_private_range_leaves_out_the_machine(cidr, exceptions, address, included):
    peer = {'ipBlock': {'cidr': cidr, 'except': exceptions}}
    policy = {'metadata': {'namespace': 'a'}, 'spec': {'policyTypes': ['Egress'], 'egress': [{'to': [peer]}]}}
    permits = frozenset(Policy(policy, lambda _: (), FAMILIES).permits('Egress', ()))
    assert is_permitted(permits, address, 'TCP', 80) is included
    assert await include(None, [(policy, peer)], {'status': {'podIP': address}}) is included
