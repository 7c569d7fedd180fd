"""Record the default objects of a new Kubernetes cluster, for `tests/kapi/loops/test_defaults.py`.

Start etcd and kube-apiserver alone (conda-forge has both) with `--authorization-mode Node,RBAC`. Then:

    kubectl get -A -o json clusterroles,clusterrolebindings,roles,rolebindings,priorityclasses,\\
    flowschemas,prioritylevelconfigurations | python scripts/generators/upstream_defaults.py
"""

import gzip
import json
import sys
from pathlib import Path
from typing import Any

TARGET = Path(__file__).parents[2] / 'tests/kapi/loops/upstream_defaults.json.gz'
METADATA = ('namespace', 'name', 'labels', 'annotations')


def comparable(obj: dict[str, Any]) -> dict[str, Any]:
    """The object without prose, empty fields, and the fields that differ between two clusters."""
    kept = {key: value for key, value in obj.items() if value and key not in {'status', 'description'}}
    return kept | {'metadata': {key: obj['metadata'][key] for key in METADATA if key in obj['metadata']}}


if __name__ == '__main__':
    objects = [comparable(obj) for obj in json.load(sys.stdin)['items']]
    TARGET.write_bytes(gzip.compress(json.dumps(objects, sort_keys=True).encode(), mtime=0))
