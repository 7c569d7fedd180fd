"""Draws what configures the built-in admission plugins in a namespace: LimitRanges, quotas and Pod Security."""

from tests.lab.rawclient import Request
from tests.twin.cases._objects import named
from tests.twin.chains.admission.case import AdmissionCase
from tests.twin.chains.admission.kinds import Sample, creation
from tests.twin.chains.dice import Dice
from tests.twin.session import PATCHES

MERGE = {'Content-Type': PATCHES['merge']}
LIMITS = {
    'pods': (
        {'type': 'Container', 'default': {'cpu': '200m'}, 'max': {'cpu': '1'}},
        {'type': 'Container', 'defaultRequest': {'memory': '32Mi'}, 'min': {'memory': '16Mi'}},
        {'type': 'Container', 'defaultRequest': {'cpu': '100m'}, 'maxLimitRequestRatio': {'cpu': '2'}},
        {'type': 'Pod', 'max': {'cpu': '600m'}},
    ),
    'persistentvolumeclaims': (
        {'type': 'PersistentVolumeClaim', 'max': {'storage': '2Gi'}},
        {'type': 'PersistentVolumeClaim', 'min': {'storage': '2Gi'}},
    ),
}
QUOTAS = {
    'pods': ({'pods': '1'}, {'limits.cpu': '700m'}, {'requests.memory': '100Mi', 'pods': '5'}),
    'persistentvolumeclaims': (
        {'requests.storage': '5Gi'},
        {'usual.storageclass.storage.k8s.io/requests.storage': '0'},
    ),
    'services': ({'services.nodeports': '1'}, {'services.loadbalancers': '0'}),
}
CLASSES = (
    named('scheduling.k8s.io/v1', 'PriorityClass', 'high', value=1000),
    named('node.k8s.io/v1', 'RuntimeClass', 'heavy', handler='heavy', overhead={'podFixed': {'cpu': '50m'}}),
    named(
        'storage.k8s.io/v1',
        'StorageClass',
        'usual',
        {'annotations': {'storageclass.kubernetes.io/is-default-class': 'true'}},
        provisioner='example.com/disks',
    ),
)
"""The classes that all cases share."""


def add_namespace(case: AdmissionCase, sample: Sample) -> None:
    case.setup.append(creation(named('v1', 'Namespace', case.namespace, {'labels': {'tier': 'web'}})))
    if sample.plural == 'pods':
        robot = named('v1', 'ServiceAccount', 'robot', imagePullSecrets=[{'name': 'pull'}])
        case.setup += [creation(one, case.namespace) for one in (named('v1', 'ServiceAccount', 'default'), robot)]


def add_restrictions(dice: Dice, case: AdmissionCase, sample: Sample) -> None:
    """Restrict the case's namespace. Its objects exist by then, so they may break the restrictions."""
    namespace = f'/api/v1/namespaces/{case.namespace}'
    if sample.plural in LIMITS and dice.chance(0.3):
        spec = {'limits': dice.some(LIMITS[sample.plural], 1, 1)}
        case.setup.append(creation(named('v1', 'LimitRange', spec=spec), case.namespace))
    if sample.plural in ('pods', 'deployments', 'statefulsets', 'jobs') and dice.chance(0.3):
        modes = dice.some(('enforce', 'warn', 'audit'), 1, 3)
        labels = {f'pod-security.kubernetes.io/{mode}': dice.one('baseline', 'restricted') for mode in modes}
        case.setup.append(Request('PATCH', namespace, {'metadata': {'labels': labels}}, headers=MERGE))
    if dice.chance(0.25 if sample.plural in QUOTAS else 0.08):
        count = {f'count/{sample.plural}.{sample.group}'.rstrip('.'): dice.one('0', '2')}
        hard = dice.one(count, *QUOTAS.get(sample.plural, ()))
        scopes = dice.optional(0.3, scopes=[['Terminating'], ['NotBestEffort']]) if 'pods' in hard else {}
        case.quota = f'{namespace}/resourcequotas/a'
        case.setup.append(creation(named('v1', 'ResourceQuota', spec={'hard': hard, **scopes}), case.namespace))
        status = {'hard': hard, 'used': dict.fromkeys(hard, '0')}  # No controller runs that would write it.
        case.setup.append(Request('PATCH', f'{case.quota}/status', {'status': status}, headers=MERGE))
