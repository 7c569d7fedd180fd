"""All forms of a cluster's settings follow from one model."""

import json

import pytest

from kubeling.cluster.archives.saved.index import read_settings
from kubeling.cluster.settings import stored
from kubeling.cluster.settings.model import REMEMBERED, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides, override


def test_every_setting_survives_the_cluster_file():
    other = {bool: lambda v: not v, int: lambda v: v + 1, str: lambda v: f'{v}x', tuple: lambda v: (*v, 'x')}
    changed = ClusterSettings(**{name: other[type(one.default)](one.default) for name, one in REMEMBERED.items()})
    for settings in (changed, ClusterSettings()):
        assert stored.from_json(json.loads(json.dumps(stored.to_json(settings)))) == settings


def test_a_saved_cluster_gives_only_the_settings_that_travel():
    read = read_settings({'nodes': 5, 'backup_command': 'true', 'mounts': ['/:/host'], 'later': 1})
    assert (read.nodes, read.backup_command, read.mounts) == (5, '', ())


@pytest.mark.parametrize(
    ('name', 'value'),
    [
        ('nodes', 201),
        ('nodes', True),
        ('pod_network', 'other'),
        ('image_sources', []),
        ('node_names', ['../a']),
        ('devices', ['/etc/devices.yaml']),
        ('devices', ['a=1'] * 65),
    ],
)
def test_a_wrong_value_in_a_saved_cluster_is_refused(name, value):
    with pytest.raises(ValueError, match=f'for Settings\n{name}\n'):
        read_settings({name: value})


def test_a_misspelt_setting_is_an_error():
    with pytest.raises(TypeError, match='nodse'):
        override(nodse=1)
    with pytest.raises(KeyError, match='nodse'):
        Overrides().without('nodse')


def test_only_a_new_cluster_may_trace_its_containers_unasked():
    assert stored.from_json({}).sandbox == 'namespaces'
    assert stored.from_json(stored.to_json(ClusterSettings())).sandbox == 'auto'


@pytest.mark.parametrize('content', [None, 3, ['nodes']])
def test_the_settings_of_a_saved_cluster_must_be_a_map(content):
    with pytest.raises(ValueError, match='valid dictionary'):
        read_settings(content)


@pytest.mark.parametrize(
    ('more', 'is_kept'), [({}, False), ({'stand_in_files': ClusterSettings().stand_in_files}, True)]
)
def test_a_saved_cluster_keeps_its_image_sources_unless_they_are_the_former_default(more, is_kept):
    read = read_settings({'image_sources': list(stored.FALLBACK), 'nodes': 5, **more})
    assert read.nodes == 5
    assert read.image_sources == (stored.FALLBACK if is_kept else ClusterSettings().image_sources)
