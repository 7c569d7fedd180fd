"""Whether a cluster that is saved has volumes on other machines."""

import orjson
import pytest

from kcore.contracts.localvolumes import SIMULATED_STORE, STORE_KEY
from kubeling.cluster.archives.saved.elsewhere import has_other_stores


@pytest.mark.parametrize(('store', 'is_other'), [('here', False), ('', False), (SIMULATED_STORE, False), ('far', True)])
def test_only_a_real_node_with_another_store_is_on_another_machine(store, is_other):
    stored = {'/registry/nodes/n': orjson.dumps({'metadata': {'name': 'n', 'labels': {STORE_KEY: store}}})}
    assert has_other_stores(stored, 'here') is is_other
