"""The copy of a saved cluster runs programs of the machine only if its owner trusts a file that has some.

No cluster is started, so nothing needs `OFFLINE`.
"""

import pytest

from kcore.contracts.programs import HELLO
from kcore.env import Env
from kubeling.cluster.archives.saved import consent, file
from kubeling.cluster.archives.saved.start import Origin
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.settings.overrides import Overrides
from kubeling.testing.saved import shaped
from kubeling.testing.shape import Shape
from tests.support.kubeling.cluster.archives.saved.craft import Craft


def written(path, setting, containers):
    craft = Craft()
    craft.index['settings']['machine_programs'] = setting
    craft.add('batch/jobs', 'Job', 'default/job', spec={'template': {'spec': {'containers': containers}}})
    return craft.write(path)


@pytest.mark.parametrize(
    ('setting', 'image', 'trust', 'expected'),
    [
        ('allow', 'host:/bin/sh', True, 'allow'),
        ('allow', 'host:/bin/sh', False, 'refuse'),
        ('allow', HELLO, True, 'refuse'),
        ('refuse', 'host:/bin/sh', True, 'refuse'),
    ],
)
def test_a_copy_allows_them_only_for_a_trusted_file_that_needs_them(tmp_path, setting, image, trust, expected):
    path = written(tmp_path / 'file', setting, [{'name': 'c', 'image': image}])
    with file.opened(path) as saved:
        given = Origin(saved, trust, tmp_path / 'copy').settings(Overrides(), Progress(Env.real()))
    assert given.values.machine_programs == expected
    shape = shaped(Shape(pods='process'), path, trust=trust, nodes=None, pod_network=None)
    assert shape.overrides.values.machine_programs == expected


def test_a_malformed_template_is_damage(tmp_path):
    with file.opened(written(tmp_path / 'file', 'allow', [3])) as saved, pytest.raises(ClusterError, match='malformed'):
        consent.passes_programs_on(saved)
