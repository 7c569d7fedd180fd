"""Every kind of Gateway API's standard channel is stored, and what the proxy does not implement says so."""

from __future__ import annotations

from kcore.contracts.ingress import BACKENDTLSPOLICIES, LISTENERSETS, STREAMROUTES
from kingress.plan.unsupported import ignored_fields
from tests.support.kingress.gateways import WEB, gateway, problems, route, rule, verdict
from tests.support.kingress.lab import Lab


def test_routes_of_streams_and_listener_sets_are_refused_only_at_our_gateways(lab: Lab):
    gateway(lab, allowedListeners={'namespaces': {'from': 'Same'}})
    gateway(lab, name='foreign', gatewayClassName='foreign')
    parents = [{}, {'name': 'foreign'}]
    to = {'backendRefs': [{'name': 'a', 'port': 80}]}
    for kind in STREAMROUTES:
        hosts = {'hostnames': ['a.test']} if kind.kind == 'TLSRoute' else {}
        assert route(lab, to, kind=kind, parents=parents, **hosts) == [{'Accepted': 'NotAllowedByListeners'}]
    for name in ('gw', 'foreign'):
        lab.put(LISTENERSETS, name, {'parentRef': {'name': name}, 'listeners': [WEB | {'port': 81}]})
    sets = [{'kind': 'ListenerSet'} | one for one in parents]
    assert route(lab, rule('a'), parents=sets) == [{'Accepted': 'NoMatchingParent'}]
    ours = lab.get(LISTENERSETS, 'gw')
    assert problems(ours, ours['status']) == {'Accepted': 'NotAllowed', 'Programmed': 'NotAllowed'}
    assert {c['reason'] for c in lab.get(LISTENERSETS, 'foreign')['status']['conditions']} == {'Pending'}


def test_a_backend_that_a_policy_wants_verified_gets_no_request(lab: Lab):
    get = gateway(lab, tls={'backend': {'clientCertificateRef': {'name': 'client'}}})
    assert verdict(lab) == {'ResolvedRefs': 'InvalidClientCertificateRef'}
    targets = [{'group': '', 'kind': 'Service', 'name': name} for name in 'abc']
    targets[1]['sectionName'] = 'web'
    targets[2]['sectionName'] = 'another'
    validation = {'hostname': 'a.test', 'wellKnownCACertificates': 'System'}
    lab.put(BACKENDTLSPOLICIES, 'p', {'targetRefs': targets, 'validation': validation})
    assert route(lab, *(rule(name, f'/{name}') for name in 'abc')) == [{'ResolvedRefs': 'UnsupportedProtocol'}]
    assert [get(f'/{name}').outcome for name in 'abc'] == [500, 500, 'c']
    policy = lab.get(BACKENDTLSPOLICIES, 'p')
    [entry] = policy['status']['ancestors']
    assert (entry['ancestorRef']['name'], problems(policy, entry)) == ('gw', {'Accepted': 'Invalid'})
    assert route(lab, rule('c')) == [{}]
    assert lab.get(BACKENDTLSPOLICIES, 'p')['status']['ancestors'] == []


def test_experimental_fields_of_a_rule_are_named():
    assert ignored_fields({'spec': {'rules': [rule('a'), {'retry': {}}]}}) == 'not supported, and ignored: retry'
    assert not ignored_fields({'spec': {'rules': [rule('a')]}})
