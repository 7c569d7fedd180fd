"""ListenerSets add listeners to a Gateway that allows them."""

from kcore.contracts.ingress import GATEWAYS, LISTENERSETS
from tests.support.kingress.gateways import WEB, gateway, grant, https, problems, route, rule, verdict
from tests.support.kingress.lab import Lab

ALL = {'namespaces': {'from': 'All'}}


def listener_set(lab: Lab, key: str, *listeners: dict) -> list[dict]:
    """Create a ListenerSet, and return its problems and those of each listener."""
    lab.put(LISTENERSETS, key, {'parentRef': {'name': 'gw', 'namespace': 'default'}, 'listeners': [*listeners]})
    lab.settle()
    found = lab.get(LISTENERSETS, key)
    return [problems(found, status) for status in (found['status'], *found['status']['listeners'])]


def test_a_set_serves_its_own_routes_once_the_gateway_allows_its_namespace(lab: Lab):
    more = WEB | {'port': 18081}
    parents = [{'kind': 'ListenerSet', 'name': 's'}]
    for allowed in ({}, {'allowedListeners': {'namespaces': {'from': 'Same'}}}):
        gateway(lab, **allowed)
        assert listener_set(lab, 'other/s', more) == [{'Accepted': 'NotAllowed', 'Programmed': 'NotAllowed'}]
    assert route(lab, rule('b'), name='other/r', parents=parents) == [{'Accepted': 'NoMatchingParent'}]
    get = gateway(lab, allowedListeners=ALL)
    route(lab, rule('a'))
    assert listener_set(lab, 'other/s', more) == [{}, {}]
    assert (get().outcome, get(port=18081).outcome) == ('a', 'b')
    assert lab.get(GATEWAYS, 'gw')['status']['attachedListenerSets'] == 1


def test_the_gateway_and_then_the_older_set_win_a_conflict(lab: Lab):
    get = gateway(lab, allowedListeners=ALL)
    route(lab, rule('a'))
    named = WEB | {'name': 'x', 'hostname': 'x.test'}
    tcp = WEB | {'name': 'tcp', 'protocol': 'TCP'}
    found = listener_set(lab, 'first', named, WEB, tcp)
    assert [one.get('Accepted') for one in found] == [None, None, 'HostnameConflict', 'ProtocolConflict']
    assert [one['Accepted'] for one in listener_set(lab, 'second', named)] == ['ListenersNotValid', 'HostnameConflict']
    assert (verdict(lab), get().outcome) == ({}, 'a')


def test_a_set_does_not_inherit_the_grants_of_its_gateway(lab: Lab):
    gateway(lab, allowedListeners=ALL)
    lab.certificate('other/x', 'x.test')
    for kind, reason in (('Gateway', 'RefNotPermitted'), ('ListenerSet', None)):
        grant(lab, 'other/grant', kind, 'Secret')
        _, found = listener_set(lab, 's', https('x.test', {'name': 'x', 'namespace': 'other'}))
        assert found.get('ResolvedRefs') == reason
