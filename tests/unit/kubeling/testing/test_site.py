"""The settings of stand-ins that a test cluster takes from the environment."""

import pytest

from kubeling.testing import UsageError
from kubeling.testing.site import _asked_stand_ins

SOURCES = 'KUBELING_IMAGE_SOURCES'
FILES = 'KNODE_STAND_IN_FILES'


@pytest.mark.parametrize(
    ('sources', 'files', 'settings'),
    [
        ('', '', {}),
        ('registry,catalogue', '', {'image_sources': ('registry', 'catalogue')}),
        ('', 'machine', {'stand_in_files': 'machine'}),
    ],
)
def test_only_the_variables_with_a_value_become_settings(monkeypatch, sources, files, settings):
    monkeypatch.setenv(SOURCES, sources)
    monkeypatch.setenv(FILES, files)
    assert _asked_stand_ins().by_name == settings


def test_an_unknown_source_is_a_mistake_of_the_user(monkeypatch):
    monkeypatch.setenv(SOURCES, 'attic')
    with pytest.raises(UsageError, match='attic'):
        _asked_stand_ins()
