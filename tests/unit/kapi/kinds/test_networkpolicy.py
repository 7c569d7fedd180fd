"""The limit on the peer groups of one NetworkPolicy."""

from kapi.kinds.networking.networkpolicy import KIND
from kcore.contracts.peers import groups_of
from knode.network.policy.plan import Policy


def policy(peers: int, *numbers: int, values: int = 1) -> dict:
    """A NetworkPolicy with two rules of ten named ports each. The second rule also has numbered ports."""
    terms = ({'key': f'k{n}', 'operator': 'In', 'values': ['v'] * values} for n in range(peers))
    to = [{'podSelector': {'matchExpressions': [term]}} for term in terms]
    names = [f'p{n}' for n in range(10)]
    rules = [{'to': to, 'ports': [{'port': p, 'protocol': 'TCP'} for p in (*names, *more)]} for more in ((), numbers)]
    spec = {'podSelector': {}, 'policyTypes': ['Egress'], 'egress': rules}
    return {'metadata': {'name': 'p', 'namespace': 'default'}, 'spec': spec}


def refusal(new: dict, old: dict | None = None) -> str:
    return ''.join(error.message for error in KIND.strategy.validate(new, old))


def test_a_policy_cannot_grow_past_the_limit():
    assert not refusal(policy(50))
    assert refusal(policy(50, values=1000))
    for old in (None, policy(50), policy(51)):
        assert '1040 pairs of a peer and a named port, the limit is 1000' in refusal(policy(52), old)


def test_a_stored_policy_past_the_limit_can_be_updated_and_permits_only_its_numbered_ports():
    stored = policy(60, 53)
    assert refusal(stored, stored) == refusal(policy(55), stored) == ''
    assert len({*groups_of(stored)}) == 60
    assert [permit.ports for permit in Policy(stored, lambda _: ()).permits('Egress', ())] == [((53, 53),)]
