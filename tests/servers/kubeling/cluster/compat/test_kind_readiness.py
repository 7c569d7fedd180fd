"""What `kind create cluster` does once the components run."""

import asyncio
import shutil

import pytest

from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import NODES, PODS, SERVICEACCOUNTS
from kcore.meta.objects import is_pod_ready
from kubeling.cluster.compat.kind import create, system
from kubeling.cluster.compat.kind.plan import NodePlan, Plan
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.reports.progress import Progress
from kubeling.cluster.reports.waiting import Watcher
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from kubeling.testing import Cluster

PLAN = Plan([NodePlan('node-1', {'disk': 'ssd'}, is_tainted=True)], None, {})
BASELINE = """
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: baseline}
    exemptions: {namespaces: [kube-system]}
"""


@pytest.mark.kubeling
async def test_nodes_are_marked_and_the_account_of_the_default_namespace_is_awaited(tmp_path, monkeypatch):
    monkeypatch.setattr(create, 'up', lambda *_: asyncio.sleep(0))
    env = Env.real()
    layout = Layout(tmp_path)
    account = {'metadata': {'name': 'default', 'namespace': 'default'}}
    async with Cluster(nodes=1, controllers=('gc',)) as cluster:
        shutil.copy(cluster.kubeconfig, layout.kubeconfig)
        await cluster.client.create(SERVICEACCOUNTS, {'metadata': {'name': 'other', 'namespace': 'kube-system'}})
        with pytest.raises(ClusterError, match='waiting for the default ServiceAccount'):
            await create._finish(layout, Plan([], None, {}), 0, env, Progress(env))
        await cluster.client.create(SERVICEACCOUNTS, account)
        await create._finish(layout, PLAN, 0, env, Progress(env))
        node = await cluster.client.get(NODES, 'node-1')
    assert node['metadata']['labels']['disk'] == 'ssd'
    assert create.TAINT in node['spec']['taints']


@pytest.mark.kubeling
async def test_the_workloads_that_kind_would_install_are_awaited(tmp_path):
    (tmp_path / 'admission.yaml').write_text(BASELINE)
    settings = {'api': {'admission_control_config_file': tmp_path / 'admission.yaml'}}
    layout = Layout(tmp_path).changed(override(cluster_domain='c7.test'))
    async with (
        Cluster(nodes=2, settings=settings) as cluster,
        Client(load(cluster.kubeconfig, Env.real()), Env.real(), user_agent='test') as client,
    ):
        await system.install(Watcher(client, Progress(Env.real())), layout, without=['kindnet'])
        pods = (await client.list(PODS)).items
    ready = sorted(pod['spec']['containers'][0]['name'] for pod in pods if is_pod_ready(pod))
    assert ready == ['coredns', 'kube-proxy', 'kube-proxy', 'local-path-provisioner']
