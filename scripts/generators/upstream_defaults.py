"""Record the default objects of a release of Kubernetes, for `tests/servers/kapi/loops/test_defaults.py`.

    python -m scripts.generators.upstream_defaults RELEASE FILE...

Each file is a List in JSON or YAML. The roles and bindings are in the source tree, in
plugin/pkg/auth/authorizer/rbac/bootstrappolicy/testdata (without `cluster-roles-featuregates.yaml`). A kube-apiserver
that runs alone with `--authorization-mode Node,RBAC` gives all objects:

    kubectl get -A -o json clusterroles,clusterrolebindings,roles,rolebindings,priorityclasses,\\
    flowschemas,prioritylevelconfigurations
"""

import gzip
import json
import sys
from pathlib import Path
from typing import Any

import yaml

TARGET = Path(__file__).parents[2] / 'tests/golden/upstream_defaults'
METADATA = ('namespace', 'name', 'labels', 'annotations')


def comparable(obj: dict[str, Any]) -> dict[str, Any]:
    """The object without prose, empty fields, and the fields that differ between two clusters."""
    kept = {key: value for key, value in obj.items() if value and key not in {'status', 'description'}}
    return kept | {'metadata': {key: obj['metadata'][key] for key in METADATA if key in obj['metadata']}}


if __name__ == '__main__':
    _, release, *files = sys.argv
    objects = [comparable(obj) for file in files for obj in yaml.safe_load(Path(file).read_bytes())['items']]
    (TARGET / f'{release}.json.gz').write_bytes(gzip.compress(json.dumps(objects, sort_keys=True).encode(), mtime=0))
