"""The names by which a user may call a resource, as in kubectl."""

import pytest

from kclient.blocking.discovery import Catalog
from kclient.blocking.errors import CommandError
from kcore.meta.discovery import ServedResource
from kcore.meta.gvk import Resource

CATALOG = Catalog(
    ServedResource(Resource(group, version, 'kites', 'PaperKite'), 'kite', ('ki',))
    for group, version in (('toys.example.com', 'v2'), ('toys.example.com', 'v1'), ('toys', 'v1'))
)


@pytest.mark.parametrize(
    ('name', 'api_version'),
    [
        *((name, 'toys.example.com/v2') for name in ('kites', 'kite', 'ki', 'PaperKite', 'KITES')),
        ('kites.toys.example.com', 'toys.example.com/v2'),
        ('kites.v1.toys.example.com', 'toys.example.com/v1'),
        ('kites.toys.ex', 'toys.example.com/v2'),
        ('kites.toys', 'toys/v1'),
    ],
)
def test_a_name_means_the_preferred_version_of_its_exact_group_or_else_of_one_that_begins_so(name, api_version):
    assert CATALOG.find(name).resource.api_version == api_version


@pytest.mark.parametrize(
    ('name', 'complaint'), [('kit', 'type "kit"'), ('kites.example.com', 'type "kites" in group "example.com"')]
)
def test_an_unknown_name_is_an_error_that_names_the_group_only_if_one_was_given(name, complaint):
    with pytest.raises(CommandError) as raised:
        CATALOG.find(name)
    assert str(raised.value) == f"the server doesn't have a resource {complaint}"


def test_a_manifest_needs_both_its_kind_and_its_version_to_be_served():
    assert CATALOG.find_kind('toys/v1', 'PaperKite').resource.api_version == 'toys/v1'
    assert CATALOG.find_kind('toys/v2', 'PaperKite') is None
    assert CATALOG.find_kind('toys/v1', 'Kite') is None
