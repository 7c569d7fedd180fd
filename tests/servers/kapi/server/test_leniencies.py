"""The gap `api-requests`: a request that succeeds only here fails a strict run, and its neighbours do not."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from kapi.kinds.admissionregistration.expressions import Expressions
from kapi.leniency import LenientCase
from kclient.informer import Informer
from kcore import tasks
from kcore.cel.types import DYN
from kcore.env import Env
from kcore.meta.gvk import ENDPOINTSLICES
from kubeling.gaps import TEST_CLUSTERS, GapPolicy, GapReport
from kubeling.testing import Cluster
from tests.support.kapi.admission.webhooks import GROUP, RULE
from tests.support.kapi.crd.fixtures import Custom, acting, definition
from tests.support.kapi.crd.schemas import INT, fields

SERVICE = {'selector': {'app': 'web'}, 'ports': [{'port': 80}]}


@pytest.fixture
def run(serve, tmp_path):
    """Starts a server. `gaps()` has the cases with their subjects, and checks that a strict run fails for any."""

    def gaps():
        report = GapReport()
        report.add_cluster(Env.real().disk, tmp_path)
        found = {LenientCase(case): subject for case, subject in report.cases.get('api-requests', {}).items()}
        assert GapPolicy(is_strict=True).fails(report) == bool(found)
        return found

    @asynccontextmanager
    async def started(**settings):
        async with serve(gap_dir=tmp_path / 'api-1', **settings) as world, acting(world.server):
            yield SimpleNamespace(api=await world.user('admin', 'system:masters'), user=world.user, gaps=gaps)

    return started


@pytest.mark.parametrize(('release', 'gaps'), [('1.34', [LenientCase.EARLY_KIND]), ('1.36', [])])
async def test_a_write_of_a_mutating_policys_kind_is_a_gap_before_its_release(run, release, gaps):
    bindings = f'{GROUP}/mutatingadmissionpolicybindings'
    async with run(kubernetes_version=release, runtime_config=('api/all=true',)) as one:
        assert (await one.api.get(bindings)).status == 200
        assert one.gaps() == {}
        assert (await one.api.post(bindings, {'metadata': {'name': 'b'}, 'spec': {'policyName': 'p'}})).status == 201
        assert list(one.gaps()) == gaps


async def test_a_component_that_writes_an_early_kind_causes_no_gap(run):
    bindings = f'{GROUP}/mutatingadmissionpolicybindings'
    async with run(kubernetes_version='1.34', runtime_config=('api/all=true',)) as one:
        manager = await one.user('system:kube-controller-manager', 'system:masters')
        assert (await manager.post(bindings, {'metadata': {'name': 'b'}, 'spec': {'policyName': 'p'}})).status == 201
        assert one.gaps() == {}


async def test_our_own_informers_and_controllers_work_in_the_oldest_release_and_cause_no_gap(monkeypatch):
    monkeypatch.setattr(TEST_CLUSTERS, 'report', GapReport())
    async with Cluster(kubernetes='1.33') as cluster:
        await cluster.apply({'apiVersion': 'v1', 'kind': 'Service', 'metadata': {'name': 'web'}, 'spec': SERVICE})
        informer = Informer(cluster.client, ENDPOINTSLICES)
        running = tasks.start_detached('informer', informer.run())
        await informer.synced()
        await cluster.eventually('endpoints/web')
        await tasks.stop(running)
    assert 'api-requests' not in TEST_CLUSTERS.report.cases


def _mutation(expression):
    operations = f'[JSONPatch{{op: "add", path: "/data", value: {{"a": string({expression})}}}}]'
    return {'mutations': [{'patchType': 'JSONPatch', 'jsonPatch': {'expression': operations}}]}


async def test_a_field_that_kubernetes_cannot_check_is_a_gap_once_it_has_a_value(run):
    async with run(kubernetes_version='1.34') as one:
        custom = Custom(one.api)
        items = fields(odd=INT | {'maximum': 2**63 - 1}, plain=INT | {'maximum': 2**63 - 1024})
        await custom.declare(definition({'type': 'array', 'maxItems': 9, 'items': items}))
        assert (await custom.create([{'plain': 1}], 'plain')).status == 201
        assert one.gaps() == {}
        assert (await custom.create([{'odd': 1}], 'odd')).status == 201
        assert one.gaps() == {LenientCase.OVERFLOWING_MAXIMUM: 'CronTab default/odd'}


async def test_an_apply_that_scales_a_custom_resource_is_a_gap(run):
    paths = {'specReplicasPath': '.spec.replicas', 'statusReplicasPath': '.status.replicas'}
    scale = {'apiVersion': 'autoscaling/v1', 'kind': 'Scale', 'metadata': {'name': 'x'}, 'spec': {'replicas': 2}}
    async with run() as one:
        custom = Custom(one.api)
        await custom.declare(definition(subresources={'scale': paths}))
        await custom.create({'replicas': 1})
        path = f'{custom.path}/x/scale?fieldManager=m'
        assert (await one.api.patch(path, scale)).status == 200
        assert (await one.api.patch(path, scale, 'apply-patch')).status == 200
        assert one.gaps() == {}
        larger = scale | {'spec': {'replicas': 3}}
        assert (await one.api.patch(f'{path}&force=true', larger, 'apply-patch')).status == 200
        assert one.gaps() == {LenientCase.CUSTOM_SCALE_APPLY: 'CronTab default/x'}


@pytest.mark.parametrize(
    ('spec', 'why'),
    [
        (_mutation('math.abs(1)'), "undeclared reference to 'math'"),
        (_mutation('[1].contains(1)'), 'no matching overload'),
        (_mutation('size([1, "a"])'), "expected type 'int' but found 'string'"),
        (_mutation('params.x'), "undeclared reference to 'params'"),
        ({'variables': [{'name': 'v', 'expression': 'Object{a: 1}'}]}, "undeclared reference to 'Object'"),
        ({'matchConditions': [{'name': 'c', 'expression': 'object.x'}]}, 'must evaluate to bool but got dyn'),
    ],
)
async def test_a_mutating_policy_gets_no_new_expression_that_kubernetes_refuses(run, monkeypatch, spec, why):
    policies = f'{GROUP}/mutatingadmissionpolicies'
    usual = {'matchConstraints': {'resourceRules': [RULE | {'operations': ['CREATE']}]}, 'reinvocationPolicy': 'Never'}
    body = {'metadata': {'name': 'p'}, 'spec': usual | _mutation('jsonpatch.escapeKey("a")') | spec}
    async with run() as one:
        refused = await one.api.post(policies, body)
        assert refused.status == 422
        assert why in refused.json['message']
        with monkeypatch.context() as older:
            older.setattr(Expressions, 'compile', lambda *_, **__: DYN)
            assert (await one.api.post(policies, body)).status == 201
        assert (await one.api.patch(f'{policies}/p', {'spec': {'failurePolicy': 'Ignore'}})).status == 200
