"""A start by `kctl kind` that fails."""

from pathlib import Path

from kubeling.cluster.compat.kind import clusters
from tests.support.kubeling.kind import HEAD, kind

__all__ = ['kind']


def test_a_cluster_that_fails_leaves_nothing_and_the_error_names_the_field(kind):
    ports = '[{containerPort: 1, hostPort: 9000}, {containerPort: 2, hostPort: 9000}]'
    Path('kind.yaml').write_text(f'{HEAD}nodes: [{{extraPortMappings: {ports}}}]')
    assert 'extraPortMappings names the port 9000 twice' in kind('create cluster --config kind.yaml', 1).err
    assert not clusters.data_of('kind').exists()
