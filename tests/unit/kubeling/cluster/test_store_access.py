"""Data directories whose store no client can be given."""

import pytest

from kubeling.store import Unreachable, connect_to_cluster


def test_a_damaged_cluster_file_makes_the_store_unreachable(tmp_path):
    (tmp_path / 'cluster.json').write_text('{')
    with pytest.raises(Unreachable, match='cannot be read: '):
        connect_to_cluster(tmp_path)
