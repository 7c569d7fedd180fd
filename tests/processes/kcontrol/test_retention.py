"""No leak: the controllers and the scheduler keep nothing of a workload that has been deleted.

The count covers a whole interpreter, so it runs in a new one. A worker may still have the `shared_cluster` of an
earlier test, whose informers replace frozen objects by new ones, which would look like growth.
"""

import json
import subprocess
import sys
from collections import Counter

from tests.support.paths import ROOT


def test_the_manager_keeps_nothing_of_deleted_workloads(tmp_path):
    result = tmp_path / 'counts.json'
    subprocess.run([sys.executable, '-m', 'tests.support.kcontrol.retention', result], cwd=ROOT, check=True)
    first, second, third = counts = [Counter(one) for one in json.loads(result.read_text())]
    assert first['Reflector'] > 0
    assert {name: [one[name] for one in counts] for name in third if first[name] < second[name] < third[name]} == {}
