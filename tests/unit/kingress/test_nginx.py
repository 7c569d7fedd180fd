"""The paths that ingress-nginx refuses."""

import pytest

from kingress.plan.nginx import refusals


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
