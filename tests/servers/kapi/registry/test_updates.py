"""The fields that an update may not change: those that are immutable, and those of another subresource."""

import re

import pytest

from tests.support.kapi.crd.fixtures import ANYTHING, CRDS, custom, definition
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
SUSPENDED = {'spec suspend': True}
OF_JOB = [[{'key': key, 'operator': 'DoesNotExist'}] for key in 'ab']
SCOPE_SELECTORS = [
    {'matchExpressions': [{'scopeName': 'PriorityClass', 'operator': 'In', 'values': [v]}]} for v in 'ab'
]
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
    Guarded('resourcequotas', 'spec scopes', ['BestEffort', 'Terminating'], ['BestEffort']),
    Guarded('resourcequotas', 'spec scopeSelector', *SCOPE_SELECTORS, ''),
    Guarded('persistentvolumeclaims', 'spec volumeName', 'a', 'b', 'remove replace'),
    Guarded('persistentvolumeclaims', 'spec storageClassName', 'a', 'b', 'remove replace'),
    Guarded('persistentvolumeclaims', 'spec selector', *SELECTORS),
    Guarded('persistentvolumes', 'spec hostPath type', 'Directory', 'File'),
    *(Guarded(plural, 'spec selector', *SELECTORS, beside=SELECTABLE)
      for plural in ('deployments', 'replicasets', 'daemonsets')),
    Guarded('statefulsets', 'spec selector', *SELECTORS, why='spec', beside=SELECTABLE),
    Guarded('statefulsets', 'spec podManagementPolicy', 'Parallel', 'OrderedReady', why='spec'),
    Guarded('controllerrevisions', 'data', A, B),
    Guarded('jobs', 'spec selector', *SELECTORS, beside=SELECTABLE | {'spec manualSelector': True}),
    Guarded('jobs', 'spec selector matchExpressions', *OF_JOB),
    Guarded('jobs', 'spec template metadata labels app', 'a', 'b'),
    # A suspended Job that has never run may change where its pods go, but not which pods it has.
    Guarded('jobs', 'spec template metadata labels app', 'a', 'b', '', beside=SUSPENDED),
    Guarded('jobs', 'spec selector matchExpressions', *OF_JOB, beside=SUSPENDED),
    Guarded('jobs', 'spec template spec containers 0 command', ['a'], ['b'], beside=SUSPENDED),
    Guarded('jobs', 'spec template metadata labels job-name', 'a', 'b', 'add replace', "must be 'oak'", SUSPENDED),
    Guarded('cronjobs', 'spec jobTemplate spec selector', *SELECTORS, 'add replace', 'auto-generated'),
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


DEFINITION_CHANGES = {
    'spec.group': {'group': 'other.example.com'},
    'spec.names.plural': {'names': {'plural': 'others'}},
    'spec.scope': {'scope': 'Cluster'},
    'spec.names.kind': {'names': {'kind': 'Other'}},
    'spec.names.singular': {'names': {'singular': 'other'}},
    'spec.names.listKind': {'names': {'listKind': 'Others'}},
    'spec.names.shortNames': {'names': {'shortNames': None}},
    'spec.names.categories': {'names': {'categories': ['all']}},
}


@pytest.mark.parametrize(('established', 'immutable'), [('False', 2), ('True', 4)])
async def test_a_definition_keeps_its_group_and_plural_and_once_established_its_scope_and_kind(
    api, established, immutable
):
    made = (await api.post(CRDS, definition())).json
    url = f'{CRDS}/{made["metadata"]["name"]}'
    condition = {'type': 'Established', 'status': established}
    assert (await api.patch(f'{url}/status', {'status': {'conditions': [condition]}})).status == 200
    refusals = {}
    for path, spec in DEFINITION_CHANGES.items():
        response = await api.patch(url, {'spec': spec}, params={'dryRun': 'All'})
        if response.status != 200:
            refusals[path] = response.json['message']
    assert list(refusals) == list(DEFINITION_CHANGES)[:immutable], refusals
    assert all(re.search(rf'{path}: Invalid value: "[^"]*": field is immutable', refusals[path]) for path in refusals)


RULED = {'type': 'string', 'x-kubernetes-validations': [{'rule': 'self == oldSelf', 'message': 'is frozen'}]}
ONCE_SET = {'x-kubernetes-validations': [{'rule': '!has(oldSelf.a) || has(self.a)', 'message': 'is frozen'}]}


@pytest.mark.parametrize(('spec', 'refused'), [
    # A transition rule is skipped unless both versions have its field.
    ({'properties': {'a': RULED}}, ['replace']),
    ({'properties': {'a': RULED}, **ONCE_SET}, ['replace', 'remove']),
    ({'properties': {'a': {'type': 'string'}}, 'x-kubernetes-validations': RULED['x-kubernetes-validations']},
     ['add', 'replace', 'remove']),
], ids=['rule of the field', 'and one against its removal', 'rule of its parent'])  # fmt: skip
async def test_a_transition_rule_refuses_these_updates_of_a_custom_resource(custom, api, spec, refused):
    await custom.declare(definition({'type': 'object', **spec}))
    updates = {'add': ({}, 'x'), 'replace': ({'a': 'x'}, 'y'), 'remove': ({'a': 'x'}, None), 'keep': ({'a': 'x'}, 'x')}
    responses = {}
    for update, (before, after) in updates.items():
        assert (await custom.create(before, update)).status == 201
        patch = {'metadata': {'labels': {'changed': 'yes'}}, 'spec': {'a': after}}
        responses[update] = await api.patch(f'{custom.path}/{update}', patch)
    assert [update for update, response in responses.items() if response.status != 200] == refused
    assert all('is frozen' in responses[update].text for update in refused)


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
