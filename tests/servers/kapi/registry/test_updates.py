"""The fields that an update may not change: those that are immutable, and those of another subresource."""

import pytest

from tests.support.kapi.crd.fixtures import ANYTHING, custom, definition
from tests.support.kapi.updates import Guarded, assert_guarded

__all__ = ['custom']
THEN = '2020-01-01T00:00:00Z'
A = {'a': 'YQ=='}
B = {'a': 'Yg=='}
FROZEN = {'immutable': True}
DELETING = {'metadata deletionTimestamp': THEN, 'metadata finalizers': ['a.io/hold']}
TOLERATIONS = [[{'key': key, 'operator': 'Exists'}] for key in 'ab']
SELECTORS = [{'matchLabels': {'a': 'b', key: 'x'}} for key in 'cd']
SELECTABLE = {'spec template metadata labels': {'a': 'b', 'c': 'x', 'd': 'x'}}
POD_FIELDS = 'may not change fields'
INDEXED = {'spec completionMode': 'Indexed'}
ON_EXIT = [{'rules': [{'action': 'FailJob', 'onExitCodes': {'operator': 'In', 'values': [code]}}]} for code in (3, 4)]


@pytest.mark.parametrize('row', [
    Guarded('configmaps', 'metadata deletionTimestamp', THEN, '2021-01-01T00:00:00Z', 'add',
            beside={'metadata finalizers': ['a.io/hold']}),
    Guarded('configmaps', 'metadata deletionGracePeriodSeconds', 30, 5, 'add replace'),
    Guarded('configmaps', 'metadata finalizers', ['a.io/hold', 'a.io/b'], ['a.io/hold', 'a.io/c'], 'add replace',
            'no new finalizers', DELETING),
    Guarded('configmaps', 'data', A, B, beside=FROZEN),
    Guarded('configmaps', 'binaryData', A, B, beside=FROZEN),
    Guarded('configmaps', 'immutable', True, False, 'remove replace'),
    Guarded('secrets', 'data', A, B, beside=FROZEN),
    Guarded('secrets', 'immutable', True, False, 'remove replace'),
    Guarded('secrets', 'type', 'a.io/b', 'a.io/c'),
    Guarded('pods', 'spec nodeName', 'oak', 'elm', why=POD_FIELDS),
    Guarded('pods', 'spec serviceAccountName', 'a', 'b', why=POD_FIELDS),
    Guarded('pods', 'spec nodeSelector', {'a': 'b'}, {'a': 'c'}, why=POD_FIELDS),
    Guarded('pods', 'spec containers 0 command', ['a'], ['b'], why=POD_FIELDS),
    Guarded('pods', 'spec activeDeadlineSeconds', 60, 61, 'remove replace', 'activeDeadlineSeconds'),
    Guarded('pods', 'spec tolerations', *TOLERATIONS, 'remove replace', 'existing toleration',
            {'spec tolerations': []}),
    Guarded('pods', 'spec schedulingGates', [{'name': 'a'}], [{'name': 'b'}], 'add replace', 'only deletion'),
    Guarded('pods', 'metadata annotations kubernetes.io/config.mirror', 'a', 'b', why='mirror pod annotation',
            beside={'spec nodeName': 'oak'}),
    Guarded('nodes', 'spec providerID', 'a', 'b', 'remove replace', 'providerID'),
    Guarded('nodes', 'spec podCIDRs', ['10.1.0.0/24'], ['10.2.0.0/24'], 'remove replace', 'podCIDR'),
    Guarded('resourcequotas', 'spec scopes', ['BestEffort'], ['Terminating']),
    Guarded('persistentvolumeclaims', 'spec volumeName', 'a', 'b', 'remove replace'),
    Guarded('persistentvolumeclaims', 'spec storageClassName', 'a', 'b', 'remove replace'),
    Guarded('persistentvolumeclaims', 'spec selector', *SELECTORS),
    Guarded('persistentvolumes', 'spec hostPath type', 'Directory', 'File'),
    *(Guarded(plural, 'spec selector', *SELECTORS, beside=SELECTABLE)
      for plural in ('deployments', 'replicasets', 'daemonsets')),
    Guarded('statefulsets', 'spec selector', *SELECTORS, why='spec', beside=SELECTABLE),
    Guarded('statefulsets', 'spec podManagementPolicy', 'Parallel', 'OrderedReady', why='spec'),
    Guarded('controllerrevisions', 'data', A, B),
    Guarded('jobs', 'spec completions', 2, 3),
    Guarded('jobs', 'spec completionMode', 'Indexed', 'NonIndexed'),
    Guarded('jobs', 'spec managedBy', 'a.io/b', 'a.io/c'),
    Guarded('jobs', 'spec podFailurePolicy', *ON_EXIT, beside={'spec podReplacementPolicy': 'Failed'}),
    Guarded('jobs', 'spec backoffLimitPerIndex', 1, 2, beside=INDEXED),
    Guarded('jobs', 'spec successPolicy', *({'rules': [{'succeededCount': n}]} for n in (1, 2)),
            beside=INDEXED | {'spec completions': 2}),
    *(Guarded(plural, 'roleRef name', 'view', 'edit', why='roleRef')
      for plural in ('rolebindings', 'clusterrolebindings')),
    Guarded('priorityclasses', 'value', 1, 2, why='alue'),
    Guarded('priorityclasses', 'preemptionPolicy', 'Never', 'PreemptLowerPriority'),
    Guarded('ingressclasses', 'spec controller', 'a.io/c', 'a.io/d'),
    Guarded('storageclasses', 'parameters', A, B, why='parameters'),
    Guarded('csidrivers', 'spec volumeLifecycleModes', ['Ephemeral'], ['Persistent']),
    Guarded('csistoragecapacities', 'nodeTopology', *SELECTORS),
    Guarded('csistoragecapacities', 'storageClassName', 'a', 'b'),
], ids=str)  # fmt: skip
async def test_these_updates_of_a_field_are_invalid(world, api, row):
    await assert_guarded(world, api, row)


PARTS = ('spec', 'status', 'labels')


async def write(api, url, method, value):
    """Send `value` as each of the parts of a custom resource. Returns the parts of the result."""
    sent = {'apiVersion': 'stable.example.com/v1', 'kind': 'CronTab', 'spec': value, 'status': value}
    sent['metadata'] = {'name': 'x', 'labels': value}
    if method != 'merge-patch':  # only in a merge patch does a null remove a field
        sent = {key: part for key, part in sent.items() if part is not None}
    if method == 'put':
        sent['metadata']['resourceVersion'] = (await api.get(url)).json['metadata']['resourceVersion']
        response = await api.put(url, sent, params={'fieldManager': 'm'})
    else:
        response = await api.patch(url, sent, method, params={'fieldManager': 'm'})
    assert response.status == 200, response.text
    stored = response.json
    return {'spec': stored.get('spec'), 'status': stored.get('status'), 'labels': stored['metadata'].get('labels')}


@pytest.mark.parametrize('method', ['put', 'merge-patch', 'apply-patch'])
@pytest.mark.parametrize(('suffix', 'writable'), [('', ('spec', 'labels')), ('/status', ('status',))])
async def test_a_write_of_a_custom_resource_neither_adds_nor_removes_nor_replaces_the_other_part(
    custom, api, method, suffix, writable
):
    await custom.declare(definition(root=ANYTHING, subresources={'status': {}}))
    await custom.create()
    url = f'{custom.path}/x'
    other_suffix = '' if suffix else '/status'
    for before, after in ((None, {'by': 'b'}), ({'by': 'a'}, {'by': 'b'}), ({'by': 'a'}, None)):
        await write(api, url + other_suffix, method, before)
        stored = await write(api, url + suffix, method, after)
        assert stored == {part: after if part in writable else before for part in PARTS}
