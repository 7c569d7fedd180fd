"""Generated pairs of manifests leave the same objects through `kctl apply` and through the real kubectl.

`./scripts/twin kctl pairs` tries other seeds.
"""

import pytest

from tests.twin.kctl import applies


@pytest.mark.needs('kubectl')
def test_a_pair_of_manifests_leaves_the_same_object_as_with_kubectl(tmp_path):
    assert [one.text for one in applies.of_seeds(range(1, 201), tmp_path) if not one.row] == []
