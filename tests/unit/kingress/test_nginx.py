"""The paths that ingress-nginx refuses, and the classes that we serve in its place."""

import pytest

from kingress.plan.nginx import CONTROLLER, DEFAULT_MARK, closing_refusals, may_be_for_nginx, refusals, served_classes


@pytest.mark.parametrize(
    ('path', 'kind', 'count'),
    [
        ('/a_b-c.d/root', 'Prefix', 0),
        ('/v2(.*)', 'ImplementationSpecific', 0),
        ('/v2(.*)', 'Exact', 1),
        ('/café', 'Prefix', 1),
        ('/etc/nginx', 'Prefix', 1),
        ('/root;', 'ImplementationSpecific', 1),
    ],
)
def test_a_path_is_refused_for_its_type_or_for_a_forbidden_word(path, kind, count):
    ingress = {'spec': {'rules': [{'http': {'paths': [{'path': path, 'pathType': kind}]}}]}}
    assert len([*refusals(ingress)]) == count


@pytest.mark.parametrize(
    ('controller', 'mark', 'is_served'),
    [(CONTROLLER, 'true', True), (CONTROLLER, 'false', False), ('other', 'true', False)],
)
def test_an_ingress_without_a_class_is_served_only_if_a_class_of_ours_is_the_default(controller, mark, is_served):
    one = {'metadata': {'name': 'a', 'annotations': {DEFAULT_MARK: mark}}, 'spec': {'controller': controller}}
    assert served_classes([one])[''] is is_served


@pytest.mark.parametrize(
    ('class_name', 'annotations', 'may_be', 'is_closed'),
    [
        ('nginx', {}, True, True),
        ('other', {'nginx.ingress.kubernetes.io/ssl-redirect': 'false'}, True, True),
        ('', {}, True, False),
        ('other', {'other.test/a': 'b'}, False, False),
    ],
)
def test_a_refused_path_closes_only_an_ingress_that_names_nginx(class_name, annotations, may_be, is_closed):
    rules = [{'http': {'paths': [{'path': '/café', 'pathType': 'Prefix'}]}}]
    ingress = {'metadata': {'annotations': annotations}, 'spec': {'ingressClassName': class_name, 'rules': rules}}
    assert may_be_for_nginx(ingress) is may_be
    assert ['would refuse the path /café' in text for text in closing_refusals(ingress)] == (
        [True] if is_closed else []
    )
