"""The memory of stopped test clusters.

The clusters run in a new interpreter, because a worker's state would decide the result. Earlier tests set the count of
stopped clusters, and pytest keeps each logged traceback until the test ends, and with it the whole cluster.
"""

import subprocess
import sys

FIVE_CLUSTERS = """
import gc, logging, weakref
from kubeling.testing import Cluster, garbage

logging.basicConfig()  # for the report of a failure
garbage.STOPPED_MAX = 2
gc.set_threshold(10**9)
stopped = weakref.WeakValueDictionary()
for number in range(5):
    cluster = Cluster(nodes=0, controllers=())
    with cluster:
        stopped[number] = cluster
print(*stopped)
"""


def test_stopped_clusters_do_not_pile_up_until_python_collects_them():
    alive = subprocess.check_output([sys.executable, '-c', FIVE_CLUSTERS], text=True).split()
    assert alive in (['4'], ['3', '4'])
