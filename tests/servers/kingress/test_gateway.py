"""Gateways, listeners and the attachment of routes. Marks name the conformance tests of Gateway API."""

import socket
import ssl
from datetime import UTC, datetime

import pytest

from kcore.contracts.ingress import (
    CONTROLLER,
    GATEWAYCLASSES,
    GATEWAYS,
    GROUP,
    HTTPROUTES,
    REFERENCEGRANTS,
    ConditionVerdict,
    build_conditions,
)
from kcore.meta.gvk import NAMESPACES, SERVICES
from kingress.plan.routes import ignored_fields
from tests.lab.waiting import until_sync
from tests.support.kingress.gateways import WEB, gateway, grant, https, listeners, problems, route, rule, verdict
from tests.support.kingress.lab import HTTP, NET, Lab, fetch

covers = pytest.mark.routing


@covers('GatewayClassObservedGenerationBump')
def test_a_class_is_accepted_in_each_generation_and_foreign_ones_are_left_alone(lab: Lab):
    def accepted(name: str) -> tuple:
        [condition] = lab.get(GATEWAYCLASSES, name)['status']['conditions']
        return condition['status'], condition.get('observedGeneration')

    lab.put(GATEWAYCLASSES, 'foreign', {'controllerName': 'example.com/other'})
    for generation in (1, 2):
        lab.put(GATEWAYCLASSES, 'mine', {'controllerName': CONTROLLER, 'description': str(generation)})
        until_sync(lambda wanted=('True', generation): accepted('mine') == wanted)
    assert accepted('kubeling') == ('True', 1)
    gateway(lab, gatewayClassName='foreign')
    assert accepted('foreign') == ('Unknown', None)
    assert {c['reason'] for c in lab.get(GATEWAYS, 'gw')['status']['conditions']} == {'Pending'}


def test_the_class_lists_its_features_in_order(lab: Lab):
    features = until_sync(lambda: lab.get(GATEWAYCLASSES, 'kubeling')['status'].get('supportedFeatures'))
    names = [feature['name'] for feature in features]
    assert names == sorted(set(names))
    assert {'Gateway', 'HTTPRoute', 'GRPCRoute', 'ReferenceGrant'} < set(names)


@covers('GatewayModifyListeners', 'GatewayObservedGenerationBump', 'HTTPRouteObservedGenerationBump')
@covers('HTTPRouteSimpleSameNamespace')
def test_listeners_and_routes_change_and_their_statuses_follow(lab: Lab):
    get = gateway(lab)
    more = WEB | {'name': 'more', 'port': 18081}
    for service in 'ab':
        assert route(lab, rule(service)) == [{}]
        assert get().outcome == service
    gateway(lab, WEB, more)
    assert listeners(lab) == {'web': (1, {}), 'more': (1, {})}
    gateway(lab, more)
    assert (listeners(lab), verdict(lab), get(port=18081).outcome) == ({'more': (1, {})}, {}, 'b')
    with pytest.raises(ConnectionRefusedError):
        get()


@covers('HTTPRouteMultipleGateways', 'GatewayNameMaximumLength', 'GatewayOptionalAddressValue')
def test_each_gateway_has_its_own_address_and_routes(lab: Lab):
    long = '.'.join(['x' * 63] * 4)[:253]
    first = gateway(lab, addresses=[{'type': 'IPAddress'}])
    second = gateway(lab, name=long)
    assert route(lab, rule('a', '/both'), parents=[{}, {'name': long}]) == [{}, {}]
    route(lab, rule('b'), name='first')
    route(lab, rule('c'), name='second', parents=[{'name': long}])
    assert [get(path).outcome for get in (first, second) for path in ('/both', '/')] == ['a', 'b', 'a', 'c']


@covers('GatewayInfrastructure', 'GatewayInvalidParametersRef')
def test_a_gateways_address_and_infrastructure_labels_reach_its_service(lab: Lab):
    gateway(lab, addresses=[{'value': f'{NET}.99'}], infrastructure={'labels': {'k': 'v'}, 'annotations': {'a': 'b'}})
    assert lab.get(SERVICES, 'gw-kubeling')['spec']['ipFamilyPolicy'] == 'PreferDualStack'
    metadata = lab.get(SERVICES, 'gw-kubeling')['metadata']
    assert metadata['labels'].items() > {'k': 'v', f'{GROUP}/gateway-name': 'gw'}.items()
    assert (metadata['annotations'], fetch(address=f'{NET}.99').status) == ({'a': 'b'}, 404)
    gateway(lab, name='outside', addresses=[{'value': '127.3.0.1'}])
    assert verdict(lab, 'outside') == {'Programmed': 'AddressNotUsable'}
    gateway(lab, infrastructure={'parametersRef': {'group': 'x', 'kind': 'Y', 'name': 'z'}})
    assert verdict(lab) == {'Accepted': 'InvalidParameters', 'Programmed': 'Invalid'}


@covers('GatewayStaticAddresses')
def test_a_gateway_answers_at_all_its_addresses_and_reports_one_that_it_cannot_have(lab: Lab):
    addresses = [f'{NET}.98', f'{NET}.99']
    gateway(lab, addresses=[{'value': one} for one in (*addresses, '127.3.0.1')])
    assert verdict(lab) == {'Programmed': 'AddressNotUsable'}
    gateway(lab, addresses=[{'value': one} for one in addresses])
    route(lab, rule('a'))
    assert (verdict(lab), [fetch(address=one).outcome for one in addresses]) == ({}, ['a', 'a'])


def test_a_gateway_is_programmed_once_its_unsupported_and_unusable_addresses_are_removed(lab: Lab):
    usable = {'type': 'IPAddress', 'value': f'{NET}.99'}
    addresses = [{'type': 'example.com/odd', 'value': 'no address'}, {'value': '127.3.0.1'}, usable]
    gateway(lab, addresses=addresses)
    assert verdict(lab) == {'Accepted': 'UnsupportedAddress', 'Programmed': 'Invalid'}
    gateway(lab, addresses=addresses[1:])
    assert verdict(lab) == {'Programmed': 'AddressNotUsable'}
    gateway(lab, addresses=[usable])
    until_sync(lambda: verdict(lab) == {})  # the address moves from the Gateway's second Service to its first
    assert lab.get(GATEWAYS, 'gw')['status']['addresses'] == [usable]
    assert listeners(lab) == {'web': (0, {})}


def test_experimental_fields_of_a_rule_are_named():
    assert ignored_fields({'spec': {'rules': [rule('a'), {'retry': {}}]}}) == 'not supported, and ignored: retry'
    assert not ignored_fields({'spec': {'rules': [rule('a')]}})


def test_a_taken_port_or_service_name_is_reported(lab: Lab):
    with socket.create_server((f'{NET}.99', HTTP)):
        gateway(lab, addresses=[{'value': f'{NET}.99'}])
        assert listeners(lab)['web'][1]['Accepted'] == 'PortUnavailable'
    until_sync(lambda: verdict(lab) == {})
    lab.service('mine-kubeling')
    gateway(lab, name='mine')
    assert verdict(lab, 'mine') == {'Programmed': 'AddressNotAssigned'}
    assert lab.get(SERVICES, 'mine-kubeling')['spec']['type'] == 'ClusterIP'


@covers('GatewayListenerUnsupportedProtocol', 'GatewayInvalidRouteKind')
@pytest.mark.usefixtures('stored_earlier')
def test_invalid_listeners_do_not_stop_valid_ones(lab: Lab):
    def kinds(name: str, *names: str) -> dict:
        return WEB | {'name': name, 'hostname': name, 'allowedRoutes': {'kinds': [{'kind': one} for one in names]}}

    sctp = {'name': 'sctp', 'port': 53, 'protocol': 'SCTP'}
    twin = WEB | {'name': 'twin'}
    gateway(lab, sctp)
    assert verdict(lab)['Accepted'] == 'ListenersNotValid'
    get = gateway(lab, sctp, kinds('none', 'Odd'), kinds('some', 'Odd', 'HTTPRoute'), WEB, twin)
    route(lab, rule('a'))
    assert verdict(lab) == {'ResolvedRefs': 'ListenersNotResolved'}
    assert (get('some/').outcome, get('none/').outcome) == ('a', 404)
    found = listeners(lab)
    assert found['sctp'] == (0, {'Accepted': 'UnsupportedProtocol', 'Programmed': 'Invalid'})
    assert found['none'] == (0, {'ResolvedRefs': 'InvalidRouteKinds', 'Programmed': 'Invalid'})
    assert found['some'] == (1, {'ResolvedRefs': 'InvalidRouteKinds'})
    assert found['web'][1]['Conflicted'] == found['twin'][1]['Conflicted'] == 'HostnameConflict'
    assert [len(one['supportedKinds']) for one in lab.get(GATEWAYS, 'gw')['status']['listeners']] == [0, 0, 1, 2, 2]


@pytest.mark.usefixtures('stored_earlier')
def test_objects_with_names_and_errors_that_earlier_releases_accepted_get_their_statuses(lab: Lab):
    get = gateway(lab, WEB | {'name': 'My_Web'})
    assert route(lab, rule('a'), parents=[{'sectionName': 'My_Web'}]) == [{}]
    assert (get().outcome, listeners(lab)) == ('a', {'My_Web': (1, {})})
    wordy = rule('a', 'path: {type: Exact, value: ' + 'x' * 3000 + '}')
    assert route(lab, *[wordy] * 16) == [{'Accepted': 'UnsupportedValue'}]


@covers('GatewayInvalidTLSConfiguration', 'GatewayWithAttachedRoutes')
def test_a_listener_without_a_usable_certificate_still_counts_its_routes(lab: Lab):
    lab.certificate('good', 'x.test')
    lab.secret('garbage', {'tls.crt': b'x', 'tls.key': b'y'})
    refs = {'missing': {'name': 'no'}, 'garbage': {'name': 'garbage'}, 'kind': {'kind': 'X'}, 'group': {'group': 'x'}}
    gateway(lab, *(https(host, {'name': 'good'} | ref) for host, ref in refs.items()))
    for name, hosts in (('one', []), ('two', []), ('elsewhere', ['y.test'])):
        route(lab, rule('a'), name=name, hostnames=hosts)
    assert [*listeners(lab).values()] == [(2, {'ResolvedRefs': 'InvalidCertificateRef', 'Programmed': 'Invalid'})] * 4


@covers('GatewaySecretMissingReferenceGrant', 'GatewaySecretInvalidReferenceGrant', 'HTTPRouteReferenceGrant')
@covers('GatewaySecretReferenceGrantAllInNamespace', 'GatewaySecretReferenceGrantSpecific')
@covers('HTTPRouteInvalidCrossNamespaceBackendRef', 'HTTPRouteInvalidReferenceGrant')
@pytest.mark.parametrize('kinds', [('Gateway', 'Secret'), ('HTTPRoute', 'Service')], ids=lambda kinds: kinds[1])
def test_a_reference_to_another_namespace_needs_a_grant_that_fits(lab: Lab, kinds: tuple[str, str]):
    def permitted() -> bool:
        lab.settle()
        found = route(lab, {'backendRefs': [ref | {'port': 80}]})[0]
        assert get().outcome == (500 if found else 'a')
        found = listeners(lab)['x.test'][1] if kinds[1] == 'Secret' else found
        assert not found or found['ResolvedRefs'] == 'RefNotPermitted'
        return not found

    ref = {'name': 'a', 'namespace': 'other'}
    lab.certificate('other/a', 'x.test')
    get = gateway(lab, WEB, https('x.test', ref))
    assert not permitted()
    grant(lab, 'default/misplaced', *kinds)
    for field in ('group', 'kind', 'namespace'):
        grant(lab, f'other/from-{field}', *kinds, source={field: 'wrong'})
    for field in ('group', 'kind', 'name'):
        grant(lab, f'other/to-{field}', *kinds, target={field: 'wrong'})
    assert not permitted()
    for target in ({}, {'name': 'a'}):
        grant(lab, 'other/right', *kinds, target=target)
        assert permitted()
    lab.delete(REFERENCEGRANTS, 'other/right')
    assert not permitted()


@covers('HTTPRouteCrossNamespace', 'HTTPRouteInvalidCrossNamespaceParentRef')
def test_a_listener_decides_from_which_namespaces_routes_attach(lab: Lab):
    blue = {'from': 'Selector', 'selector': {'matchLabels': {'team': 'blue'}}}
    for namespaces, attaches in (({}, False), ({'from': 'All'}, True), (blue, True)):
        get = gateway(lab, WEB | {'allowedRoutes': {'namespaces': namespaces}})
        found = route(lab, rule('a'), name='other/r', parents=[{'namespace': 'default'}])
        assert (found, get().outcome) == (([{}], 'a') if attaches else ([{'Accepted': 'NotAllowedByListeners'}], 404))
    for team, outcome in (('red', 404), ('blue', 'a')):
        lab.call(lab.admin.patch(NAMESPACES, 'other', {'metadata': {'labels': {'team': team}}}))
        until_sync(lambda wanted=outcome: get().outcome == wanted)


@covers('HTTPRouteInvalidParentRefNotMatchingSectionName', 'HTTPRouteInvalidParentRefNotMatchingListenerPort')
@covers('HTTPRouteInvalidParentRefSectionNameNotMatchingPort', 'HTTPRouteListenerPortMatching')
@covers('GatewayWithAttachedRoutesWithPort8080')
def test_a_parent_reference_selects_listeners_by_name_and_port(lab: Lab):
    get = gateway(lab, WEB, WEB | {'name': 'more', 'port': 18081})
    wrong = [{'sectionName': 'none'}, {'port': 81}, {'sectionName': 'more', 'port': 80}]
    assert [route(lab, rule('a'), parents=[one]) for one in wrong] == [[{'Accepted': 'NoMatchingParent'}]] * 3
    for parent in ({'port': 18081}, {'sectionName': 'more'}):
        route(lab, rule('a'), parents=[parent])
        assert (get().outcome, get(port=18081).outcome, listeners(lab)) == (404, 'a', {'web': (0, {}), 'more': (1, {})})


@covers('HTTPRouteHostnameIntersection', 'HTTPRouteListenerHostnameMatching', 'GatewayHTTPListenerIsolation')
def test_a_request_needs_the_host_names_of_listener_and_route(lab: Lab):
    hosts = {'one': 'one.x.test', 'x': '*.x.test', 'y': '*.y.test'}
    get = gateway(lab, *(WEB | {'name': name, 'hostname': host} for name, host in hosts.items()))
    route(lab, rule('a', '/a'), name='wide', hostnames=['*.test'], parents=[{'sectionName': 'one'}])
    route(lab, rule('b'), name='any', parents=[{'sectionName': 'x'}])
    route(lab, rule('c'), name='narrow', hostnames=['p.q.y.test', 'z.test'])
    assert route(lab, rule('c'), hostnames=['y.test']) == [{'Accepted': 'NoMatchingListenerHostname'}]
    expected = {
        'one.x.test:1234/a': 'a',
        'one.x.test/b': 404,
        'two.x.test/a': 'b',
        'p.q.x.test/': 'b',
        'x.test/': 404,
        'p.q.y.test/': 'c',
        'q.y.test/': 404,
        'y.test/': 404,
        'z.test/': 404,
    }
    assert {url: get(url).outcome for url in expected} == expected


@covers('HTTPRouteHTTPSListener', 'HTTPRouteHTTPSListenerDetectMisdirectedRequests')
def test_https_listeners_have_their_own_certificates_and_connections(lab: Lab):
    trust = {host: lab.certificate(host, host) for host in ('x.test', 'p.y.test', 'q.y.test')}
    wildcard = https('*.y.test', {'name': 'p.y.test'}, {'name': 'q.y.test'})
    get = gateway(lab, https('x.test', {'name': 'x.test'}), wildcard)
    route(lab, rule('a'))
    assert [get(f'{host}/', tls=host, trust=pem).outcome for host, pem in trust.items()] == ['a'] * 3
    assert [get(url, tls='p.y.test').outcome for url in ('q.y.test/', 'x.test/', 'z.test/')] == ['a', 421, 404]
    with pytest.raises((ssl.SSLError, ConnectionError)):
        get(tls='z.test')


def test_the_route_status_of_other_controllers_is_kept_and_ours_is_removed_with_the_gateway(lab: Lab):
    route(lab, rule('a'))
    assert lab.warned('UnknownParent', 'Gateway default/gw does not exist')
    accepted = build_conditions(
        lab.get(HTTPROUTES, 'r'), None, {'Accepted': ConditionVerdict()}, datetime(2026, 1, 1, tzinfo=UTC)
    )
    parent = {'group': GROUP, 'kind': 'Gateway', 'name': 'theirs'}
    foreign = {'controllerName': 'example.com/other', 'parentRef': parent, 'conditions': accepted}
    lab.call(lab.admin.patch(HTTPROUTES, 'r', {'status': {'parents': [foreign]}}, 'default', subresource='status'))
    gateway(lab)
    found = lab.get(HTTPROUTES, 'r')
    assert [problems(found, parent) for parent in found['status']['parents']] == [{}, {}]
    lab.delete(GATEWAYS, 'gw')
    lab.settle()
    assert lab.get(HTTPROUTES, 'r')['status']['parents'] == [foreign]
