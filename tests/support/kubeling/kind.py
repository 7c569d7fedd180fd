"""Calls `kctl kind` in the test's process."""

import pytest

from kcore.env import Env
from kctl.main import main
from kubeling.cluster.compat.kind import clusters, config
from kubeling.cluster.compat.kind.plan import Plan, plan
from kubeling.cluster.pki import credentials
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

ENV = Env.real()
HEAD = 'kind: Cluster\napiVersion: kind.x-k8s.io/v1alpha4\n'


def planned(text: str, image: str = '') -> tuple[Plan, list[str]]:
    """The plan and the warnings for a configuration without its first two lines."""
    warnings: list[str] = []
    read = config.parse((HEAD + text).encode(), 'kind.yaml', warnings.append)
    return plan(read, 'k', image, warnings.append), warnings


@pytest.fixture
def kind(tmp_path, monkeypatch, capsys):
    """Runs a command beside the stopped cluster `one`, and returns its output."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('HOME', str(tmp_path))
    for name in ('KUBECONFIG', 'XDG_DATA_HOME', 'XDG_CONFIG_HOME', 'XDG_CACHE_HOME', 'KIND_CLUSTER_NAME'):
        monkeypatch.delenv(name, raising=False)
    layout = Layout(clusters.data_of('one'), ClusterSettings(node_names=('one-control-plane', 'one-worker')))
    layout.data.mkdir(parents=True)
    layout.save(ENV)
    layout.kubeconfig.write_bytes(credentials.kubeconfig(['https://127.0.0.1:2'], b'ca', b'crt', b'key', 'admin'))

    def run(line: str, code: int = 0):
        try:
            actual = main(['kind', *line.split()])
        except SystemExit as e:
            actual = e.code
        output = capsys.readouterr()
        assert actual == code, output
        return output

    return run
