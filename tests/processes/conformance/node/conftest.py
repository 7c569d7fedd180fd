"""The scenarios of all files in this folder run at once."""

import pytest

from tests.support.clusters import LocalCluster
from tests.support.conformance.scenarios import Ends, run_together


@pytest.fixture(scope='package')
def ends(request: pytest.FixtureRequest, cluster: LocalCluster) -> Ends:
    return run_together(request, cluster)
