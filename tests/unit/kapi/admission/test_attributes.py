"""The attributes of a write that webhooks and policies get, and what they add to the response and the audit log."""

from dataclasses import replace

import pytest

from kapi.admission.chain import Attributes
from kapi.admission.matching import cel_request, condition_names
from kapi.authn.user import User
from kapi.kinds import KINDS
from kapi.registry.options import WriteOptions
from kapi.storage.base import StorageUnavailable
from kcore.meta.gvk import Resource
from tests.support.kapi.kinds.valid import STORED

EVENTS_V1 = next(kind for kind in KINDS if kind.resource.group == 'events.k8s.io')


def write(operation='CREATE', plural='pods', **fields):
    namespace = 'shop' if STORED[plural].resource.namespaced else ''
    return replace(Attributes(operation, STORED[plural], namespace, 'oak', {}, None, User('ada')), **fields)


@pytest.mark.parametrize(('operation', 'plural', 'request_name', 'name', 'namespace'), [
    ('UPDATE', 'pods', None, 'oak', 'shop'),
    ('CREATE', 'pods', '', 'oak', 'shop'),  # a generated name
    ('CREATE', 'pods', 'elm', 'elm', 'shop'),  # a webhook has renamed the object
    ('DELETE', 'pods', '', None, 'shop'),  # a deletecollection
    ('UPDATE', 'nodes', None, 'oak', None),
    ('UPDATE', 'namespaces', None, 'oak', 'oak'),
    ('CREATE', 'namespaces', 'elm', 'elm', 'elm'),
    ('CREATE', 'namespaces', '', 'oak', None),
])  # fmt: skip
def test_a_review_has_the_name_and_the_namespace_of_the_request(operation, plural, request_name, name, namespace):
    request = cel_request(write(operation, plural, request_name=request_name))
    assert (request.get('name'), request.get('namespace')) == (name, namespace)


def test_a_review_of_a_subresource_has_the_kind_of_its_body_and_the_options():
    scale = Resource('autoscaling', 'v1', 'scales', 'Scale')
    scaling = write('UPDATE', 'deployments', subresource='scale', subresource_type=scale)
    request = cel_request(scaling)
    assert request['kind'] == request['requestKind'] == {'group': 'autoscaling', 'version': 'v1', 'kind': 'Scale'}
    assert request['resource'] == {'group': 'apps', 'version': 'v1', 'resource': 'deployments'}
    assert request['options'] is None
    assert cel_request(replace(scaling, request_options=WriteOptions()))['options']['kind'] == 'UpdateOptions'


def test_a_converted_review_names_the_clients_version_too_and_its_conditions_see_that():
    converted = write(plural='events', converted_from=EVENTS_V1)
    request = cel_request(converted)
    groups = [request[key]['group'] for key in ('kind', 'resource', 'requestKind', 'requestResource')]
    assert groups == ['', '', 'events.k8s.io', 'events.k8s.io']
    assert condition_names(converted)['request']['resource']['group'] == 'events.k8s.io'


@pytest.mark.parametrize(('name', 'obj', 'shown'), [
    ('oak', {'metadata': {'generateName': 'elm-'}}, 'oak'),
    ('', {'metadata': {'generateName': 'elm-'}}, 'elm-'),
    ('', {'metadata': {}}, 'Unknown'),
    ('', None, 'Unknown'),
])  # fmt: skip
def test_a_refusal_calls_the_object_by_its_name_or_else_its_prefix(name, obj, shown):
    assert str(write(name=name, obj=obj).forbidden('no')) == f'pods "{shown}" is forbidden: no'


@pytest.mark.parametrize('other', [('example.com', 'pods', ''), ('', 'nodes', ''), ('', 'pods', 'status')])
def test_a_write_is_for_exactly_its_group_resource_and_subresource(other):
    assert write().is_for('', 'pods')
    assert not write().is_for(*other)


def test_a_warning_with_a_control_character_is_dropped():
    a = write()
    for text in ('one\r\ntwo', 'a\ttab', 'a\x7f', 'a\x85', 'très "bien"'):
        a.warn(text)
    assert a.warnings == ['très "bien"']


def test_an_audit_annotation_needs_a_qualified_key_and_keeps_its_first_value():
    a = write()
    for key in ('example.com/', 'example.com/a b', 'example.com/a/b', f'example.com/{"a" * 64}', 'example.com/a'):
        a.annotate(key, 'first')
    a.annotate('example.com/a', 'second')
    assert a.annotations == {'example.com/a': 'first'}


async def test_reservations_are_given_back_once_in_reverse_order_even_if_the_store_fails_for_one():
    given_back = []

    def rollback(name):
        async def give_back():
            given_back.append(name)
            raise StorageUnavailable

        return give_back

    a = write(rollbacks=[rollback('first'), rollback('second')])
    for _ in range(2):
        await a.roll_back()
    assert given_back == ['second', 'first']
