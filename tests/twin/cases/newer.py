"""What pods, Jobs and claims have gained since 1.33, where a rule needs more than one changed field."""

from itertools import product

from kcore.meta.objects import Obj
from tests.twin.cases._objects import CONTAINER, LABELS, named, pod
from tests.twin.session import Session

_SIDECAR = CONTAINER | {'name': 's', 'restartPolicy': 'Always'}
_AMOUNTS: tuple[Obj, ...] = (
    {},
    {'requests': {'cpu': '1'}},
    {'limits': {'cpu': '3', 'memory': '3Gi'}},
    {'limits': {'cpu': '500m', 'hugepages-2Mi': '4Mi'}},
    {'requests': {'memory': '1Gi'}, 'limits': {'cpu': '1', 'memory': '1500M'}},
)


def a_pod_has_resources_of_its_own(api: Session) -> None:
    for own, main, init in product(_AMOUNTS, _AMOUNTS, (_SIDECAR, CONTAINER | {'name': 'i'})):
        containers = {'containers': [CONTAINER | {'resources': main}], 'initContainers': [init | {'resources': main}]}
        api.create(pod(resources=own, **containers), dryRun='All')


def a_pod_and_its_init_container_are_resized(api: Session) -> None:
    init = CONTAINER | {'name': 'i', 'resources': _AMOUNTS[1]}
    for name, own in (('a', None), ('b', {'limits': {'cpu': '4'}})):
        stored = api.given(pod(name, initContainers=[init], resources=own))
        for change in (*_AMOUNTS, None):
            api.patch(stored, {'spec': {'resources': change}}, sub='resize', dryRun='All')
            spec = {'initContainers': [{'name': 'i', 'resources': change}]}
            api.patch(stored, {'spec': spec}, 'strategic', 'resize', dryRun='All')


def an_ended_container_runs_again(api: Session) -> None:
    for policy, action, key in product(
        (None, 'Always', 'Never'), (None, 'Restart', 'RestartAllContainers'), ('containers', 'initContainers')
    ):
        rules = action and [{'action': action, 'exitCodes': {'operator': 'In', 'values': [3]}}]
        container = CONTAINER | {'name': 'd', 'restartPolicy': policy, 'restartPolicyRules': rules}
        api.note = f'{policy} {action} {key}'
        statuses = key.removesuffix('s') + 'Statuses'
        for code in (1, 3):
            with api.temporary():
                created = api.create(pod(restartPolicy='Never', **{key: [container]}))
                if not created.ok:
                    break
                for state in ({'terminated': {'exitCode': code}}, {'running': {}}):
                    api.patch(created.body, {'status': {statuses: [{'name': 'd', 'state': state}]}}, sub='status')


def label_keys_of_a_spread_constraint(api: Session) -> None:
    spread = {'maxSkew': 1, 'topologyKey': 'a', 'whenUnsatisfiable': 'DoNotSchedule'}
    for keys, selector in product((['app'], ['other'], ['!']), (None, {}, {'matchLabels': LABELS})):
        obj = pod(topologySpreadConstraints=[spread | {'matchLabelKeys': keys, 'labelSelector': selector}])
        api.create(obj | {'metadata': {'name': 'a', 'labels': LABELS}}, dryRun='All')


def a_status_write_omits_generations(api: Session) -> None:
    stored = api.given(pod(nodeName='n'))
    condition = {'type': 'A', 'status': 'True'}
    for status in (
        {'observedGeneration': 1, 'conditions': [condition | {'observedGeneration': 1}]},
        {'observedGeneration': None, 'conditions': [condition]},
        {'nominatedNodeName': 'm'},
    ):
        api.patch(stored, {'status': status}, sub='status')


def a_suspended_job_is_changed(api: Session) -> None:
    template = {'spec': {'restartPolicy': 'Never', 'containers': [CONTAINER]}}
    job = api.given(named('batch/v1', 'Job', spec={'suspend': True, 'template': template}))
    suspended = [{'type': 'Suspended', 'status': 'True'}]
    for status in ({}, {'startTime': '2020-01-01T00:00:00Z'}, {'conditions': suspended}, {'active': 1}):
        api.patch(job, {'status': status}, sub='status')
        for change in (
            {'spec': {'nodeSelector': LABELS}},
            {'spec': {'containers': [CONTAINER | {'resources': _AMOUNTS[1]}]}},
            {'spec': {'hostname': 'a'}},
            {'metadata': {'labels': LABELS}},
        ):
            api.patch(job, {'spec': {'template': change}}, dryRun='All')


def a_claim_changes_its_attributes_class(api: Session) -> None:
    spec = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    claim = api.given(named('v1', 'PersistentVolumeClaim', spec=spec | {'volumeAttributesClassName': 'a'}))
    for status in ({}, {'phase': 'Bound'}, {'currentVolumeAttributesClassName': 'a'}):
        api.patch(claim, {'status': status}, sub='status')
        for name in ('b', '', None):
            api.patch(claim, {'spec': {'volumeAttributesClassName': name}}, dryRun='All')


def a_stateful_set_mounts_its_claims(api: Session) -> None:
    spec = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    container = CONTAINER | {'volumeMounts': [{'name': 'v', 'mountPath': '/a'}]}
    for name, volumes in product(('v', 'w', 'V'), (None, [{'name': 'v', 'secret': {}}])):
        template = {'metadata': {'labels': LABELS}, 'spec': {'containers': [container], 'volumes': volumes}}
        claims = [{'metadata': {'name': name}, 'spec': spec}]
        whole = {'selector': {'matchLabels': LABELS}, 'template': template, 'volumeClaimTemplates': claims}
        api.create(named('apps/v1', 'StatefulSet', spec=whole), dryRun='All')
