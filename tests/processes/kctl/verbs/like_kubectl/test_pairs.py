"""Generated pairs of manifests leave the same objects through `kctl apply` and through the real kubectl.

`KUBELING_PAIRS=FIRST-LAST` chooses other seeds.
"""

from __future__ import annotations

import json
import os

import pytest

from kubeling.testing import Cluster
from tests.support.kctl.verbs.like_kubectl import files, rig
from tests.support.kctl.verbs.like_kubectl.pairs import pair

FIRST, LAST = map(int, os.environ.get('KUBELING_PAIRS', '1-200').split('-'))
BATCH = 200
"""The pairs that go into one file."""
KINDS = 'deployments,services,poddisruptionbudgets,widgets'


def stored(program, namespace, manifests, env):
    """Apply manifests, and return what the namespace holds without the fields that differ between namespaces."""
    text = '\n'.join(map(json.dumps, manifests))
    program(['apply', '-n', namespace, '-f', '-'], text.encode(), env)
    code, out, err = rig.kubectl(['get', '-n', namespace, KINDS, '-o', 'json'], b'', env)
    assert code == 0, err
    found = {}
    for obj in json.loads(out.decode().replace(namespace, 'NAMESPACE'))['items']:
        for field in ('uid', 'resourceVersion', 'creationTimestamp'):
            del obj['metadata'][field]
        found[obj['metadata']['name']] = obj
    return found


@pytest.mark.needs('kubectl')
@pytest.mark.parametrize('first', range(FIRST, LAST + 1, BATCH))
def test_a_pair_of_manifests_leaves_the_same_object_as_with_kubectl(first, tmp_path):
    pairs = [pair(seed) for seed in range(first, min(first + BATCH, LAST + 1))]
    with Cluster(nodes=0, controllers=[]) as cluster:
        cluster.apply(files.WIDGETS)
        env = {'HOME': str(tmp_path), 'KUBECONFIG': str(cluster.kubeconfig), 'PWD': str(tmp_path)}
        for name in ('by-kctl', 'by-kubectl'):
            cluster.apply({'apiVersion': 'v1', 'kind': 'Namespace', 'metadata': {'name': name}})
        for manifests in zip(*pairs, strict=True):
            ours = stored(rig.kctl, 'by-kctl', manifests, env)
            theirs = stored(rig.kubectl, 'by-kubectl', manifests, env)
            assert len(theirs) > 0.9 * len(pairs)
            differing = sorted(name for name in ours | theirs if ours.get(name) != theirs.get(name))
            assert not differing or ours.get(differing[0]) == theirs.get(differing[0]), differing
