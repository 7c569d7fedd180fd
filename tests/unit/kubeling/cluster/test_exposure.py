"""A start warns if the file system does not keep the cluster's keys private."""

import pytest

from kubeling.cluster.directory.exposure import open_keys
from kubeling.cluster.settings.layout import Layout


@pytest.mark.parametrize('mode', [0o777, 0o750])
def test_a_kubeconfig_that_others_may_read_is_reported_with_its_mode(tmp_path, mode):
    layout = Layout(tmp_path)
    assert list(open_keys(layout)) == []
    layout.kubeconfig.touch(0o600)
    assert list(open_keys(layout)) == []
    layout.kubeconfig.chmod(mode)
    [warning] = open_keys(layout)
    assert f"has mode 0{mode:o}, so other users may read the cluster's keys" in warning
