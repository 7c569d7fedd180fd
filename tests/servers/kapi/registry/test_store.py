"""Which fields a write through /status takes from the request, and which from the stored object."""

import pytest

from kapi.admission.chain import AdmissionChain, Attributes, Plugin
from kapi.registry.write import status_view
from kapi.storage.codec import encode
from kcore.meta.objects import Obj


def stored() -> Obj:
    return {
        'apiVersion': 'v1',
        'kind': 'Pod',
        'metadata': {'name': 'a', 'labels': {'a': 'b'}, 'ownerReferences': [{'uid': 'u'}]},
        'spec': {'nodeName': 'n', 'containers': [{'name': 'c'}]},
        'status': {'phase': 'Pending'},
    }


@pytest.mark.parametrize('spec', [stored()['spec'], {'nodeName': 'elsewhere'}, None])
def test_a_status_write_changes_only_status_and_metadata(spec: Obj | None):
    old = stored()
    new = {**stored(), 'status': {'phase': 'Running'}}
    new['metadata'] = {'name': 'a', 'labels': {'a': 'c'}, 'ownerReferences': []}
    if spec is None:
        del new['spec']
    else:
        new['spec'] = spec
    view = status_view(new, old, ('ownerReferences',))
    assert view['status'] == {'phase': 'Running'}
    assert view['spec'] == stored()['spec']
    assert view['metadata'] == {'name': 'a', 'labels': {'a': 'c'}, 'ownerReferences': [{'uid': 'u'}]}
    assert old == stored()


def test_a_kind_can_keep_all_metadata_unchanged_in_a_status_write():
    new = {**stored(), 'metadata': {'name': 'a', 'managedFields': [{'manager': 'm'}]}}
    assert status_view(new, stored(), ('*',))['metadata'] == {
        **stored()['metadata'],
        'managedFields': [{'manager': 'm'}],
    }


PODS = '/api/v1/namespaces/default/pods'
POD = {'metadata': {'name': 'a'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}}


class Sidecar(Plugin):
    operations = frozenset({'CREATE', 'UPDATE'})
    about = frozenset({('', 'pods')})

    async def mutate(self, a: Attributes) -> None:
        a.obj['spec']['containers'].append({'name': a.operation.lower(), 'image': 'i'})

    async def validate(self, a: Attributes) -> None:
        self.seen = a


async def test_fields_that_a_plugin_adds_get_defaults_and_never_reach_the_old_object(world, api):
    world.server.registry.admission = AdmissionChain([plugin := Sidecar()])
    created = (await api.post(PODS, POD)).json
    assert created['spec']['containers'][1]['imagePullPolicy'] == 'Always'
    await api.patch(f'{PODS}/a/status', {'status': {'phase': 'Running'}})
    assert plugin.seen.obj['spec'] == created['spec']
    assert plugin.seen.old == created


@pytest.mark.parametrize(
    ('kind', 'change'),
    [
        ('merge-patch', {'spec': {'nodeName': 'n'}}),
        ('strategic-merge-patch', {'spec': {'containers': [{'name': 'c', 'image': 'other'}]}}),
        ('json-patch', [{'op': 'replace', 'path': '/spec/containers/0/image', 'value': 'other'}]),
    ],
)
async def test_a_status_patch_cannot_change_the_spec_that_its_draft_shares(api, kind, change):
    created = (await api.post(PODS, POD)).json
    assert (await api.patch(f'{PODS}/a/status', change, kind)).json == created


async def test_a_stored_impossible_date_does_not_block_the_removal_of_a_finalizer(world, api):
    pod = (await api.post(f'{PODS}?dryRun=All', POD)).json
    pod['metadata']['finalizers'] = ['a.b/c']
    pod['status']['startTime'] = '2024-13-01T00:00:00Z'
    assert (await api.post(PODS, pod)).status == 400
    await world.server.cache.create('/registry/pods/default/a', encode(pod))
    assert (await api.patch(f'{PODS}/a', {'metadata': {'finalizers': None}})).status == 200


@pytest.mark.parametrize('amount', ['1' * 101, '\N{ARABIC-INDIC DIGIT THREE}'], ids=['long', 'not ASCII'])
async def test_a_quantity_that_readers_cannot_parse_is_refused(api, amount):
    await api.post(PODS, POD)
    status = {'containerStatuses': [{'name': 'c', 'allocatedResources': {'cpu': amount}}]}
    refused = await api.patch(f'{PODS}/a/status', {'status': status})
    assert 'quantities must match' in refused.json.get('message', '')


@pytest.mark.parametrize('moment', ['0001-01-01T00:00:00+01:00', '9999-12-31T23:59:59-01:00'])
async def test_a_time_at_the_end_of_the_calendar_passes_both_the_fast_and_the_slow_decoder(api, moment):
    await api.post(PODS, POD)
    for status in ({'startTime': moment}, {'unknown': 1}):
        assert (await api.patch(f'{PODS}/a/status', {'status': status})).status == 200
