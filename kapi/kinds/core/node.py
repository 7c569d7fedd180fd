"""Node: a machine that runs pods."""

import re
from datetime import datetime

import orjson

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import POSITIVE, Field, repeated
from kapi.kinds.podspec.placement import EFFECTS
from kapi.kinds.printing import AGE, NONE, UNKNOWN, Cell, boolean, changed_by, text
from kapi.kinds.resources import check_amount, normalize_resources
from kapi.kinds.rules import check_cidr, check_one_per_family, warn_cidr
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.schemas import schema_for
from kapi.schemas.decode import DecodeError, conform_to_schema
from kcore.features import ungated
from kcore.meta import gvk, names
from kcore.meta.objects import Obj, get_condition, spec_of, status_of

ROLE_PREFIX = 'node-role.kubernetes.io/'
ROLE_LABEL = 'kubernetes.io/role'
_TAINTS = 'scheduler.alpha.kubernetes.io/taints'
"""The former annotation for taints. No component reads it, but it is still validated."""
_AVOIDED = 'scheduler.alpha.kubernetes.io/preferAvoidPods'
"""The former annotation for pods to avoid. No component reads it, but it is still validated."""


_FEATURE = re.compile('[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*')


class NodeStrategy(PlainStrategy):
    status_on_create = True

    def default(self, obj: Obj) -> None:
        spec = spec_of(obj)
        status = status_of(obj)
        if spec.get('podCIDR') and spec.get('podCIDRs', [])[:1] != [spec['podCIDR']]:
            spec['podCIDRs'] = [spec['podCIDR']]
        elif spec.get('podCIDRs'):
            spec['podCIDR'] = spec['podCIDRs'][0]
        normalize_resources(status.get('capacity'))
        normalize_resources(status.get('allocatable'))
        if status.get('capacity') and status.get('allocatable') is None:
            status['allocatable'] = dict(status['capacity'])

    def prepare(self, new: Obj, old: Obj | None) -> None:
        """Drop the fields of dynamic kubelet configuration, which was removed, unless the stored node has them."""
        if spec_of(old or {}).get('configSource') is None:
            spec_of(new).pop('configSource', None)
        if old is None:
            status_of(new).pop('config', None)

    def prepare_status(self, new: Obj, old: Obj) -> None:
        if status_of(old).get('config') is None:
            status_of(new).pop('config', None)

    def check(self, obj: Field) -> None:
        ranges = obj['spec']['podCIDRs']
        notes = obj['metadata']['annotations']
        _taints(obj['spec']['taints'].at('metadata.taints'))
        if notes.get(_TAINTS):
            _annotated_taints(notes)
        if notes.get(_AVOIDED):
            _avoided_pods(notes)
        for cidr in ranges:
            check_cidr(cidr)
        check_one_per_family(ranges, ranges.value or (), 'CIDR')

    def check_create(self, obj: Field) -> None:
        _amounts(obj['status'])
        _features(obj['status']['declaredFeatures'])
        obj['status']['nodeInfo']['swap']['capacity'].at('metadata.nodeSwapStatus.capacity').at_least(1, POSITIVE)

    def check_update(self, obj: Field) -> None:
        spec = obj['spec']
        for key, name in (('podCIDRs', 'podCIDR'), ('providerID', 'providerID')):
            if not spec[key].old or not spec[key].changed:
                continue
            if key == 'providerID' and self.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS):
                spec[key].wrong(f'null: field cannot be {"modified" if spec[key] else "cleared"} once set')
            else:
                spec[key].forbidden(f'node updates may not change {name} except from "" to valid')
        if spec['externalID'].text != spec['externalID'].stored.text:
            spec['externalID'].forbidden('may not be updated')

    def check_status(self, status: Field) -> None:
        _amounts(status)
        _features(status['declaredFeatures'])
        for address in repeated(status['addresses'], 'type', 'address'):
            address.duplicate()

    def warn(self, obj: Field) -> None:
        spec = obj['spec']
        if 'configSource' in spec:
            spec['configSource'].warn('the feature is removed')
        if spec['externalID']:
            spec['externalID'].warn('this field is deprecated, and is unused by Kubernetes')
        for cidr in spec['podCIDRs']:
            warn_cidr(cidr)


def _taints(taints: Field) -> None:
    for taint in taints:
        taint['key'].matches(names.label_key)
        taint['value'].matches(names.label_value)
        taint['effect'].choice(*EFFECTS)
    for taint in repeated(taints, 'key', 'effect'):
        taint.duplicate()


def _annotated_taints(notes: Field) -> None:
    try:
        spec = {'taints': orjson.loads(notes.get(_TAINTS))}
        node, _ = conform_to_schema({'spec': spec}, schema_for(gvk.NODES, notes.gates), 'Ignore')
    except (orjson.JSONDecodeError, DecodeError) as error:
        notes.holding(_TAINTS).invalid(str(error))
    else:
        _taints(notes[_TAINTS].holding(spec_of(node).get('taints')))


def _avoided_pods(notes: Field) -> None:
    try:
        entries = orjson.loads(notes.get(_AVOIDED)).get('preferAvoidPods') or ()
        owners = [entry.get('podSignature', {}).get('podController') for entry in entries]
        controllers = [owner and owner.get('controller') for owner in owners]
    except orjson.JSONDecodeError, AttributeError, TypeError:
        notes['AvoidPods'].holding(_AVOIDED).invalid('must be a JSON object with the list `preferAvoidPods`')
        return
    for controller in notes[_AVOIDED].holding(controllers):
        if not controller.given:
            controller['PodSignature'].required()
        elif not controller:
            controller['PodSignature']['PodController']['Controller'].holding(False).invalid(
                'must point to a controller'
            )


def _amounts(status: Field) -> None:
    for amounts in status.filled('capacity', 'allocatable'):
        for name in amounts.value:
            check_amount(amounts[name])


def _features(features: Field) -> None:
    previous = None
    for feature in features:
        if len(feature.text) > names.DNS_SUBDOMAIN_MAX:
            feature.invalid(f'invalid feature name "{feature.text}": {names.too_long(names.DNS_SUBDOMAIN_MAX)}')
        elif not _FEATURE.fullmatch(feature.text):
            feature.invalid(
                f'invalid feature name "{feature.text}": must start with an UpperCamelCase segment, with subsequent '
                "segments separated by '/' (e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric "
                'characters and slashes'
            )
        if feature.text == previous:
            feature.duplicate()
        elif previous and feature.text < previous:
            feature.invalid('list must be sorted alphabetically')
        previous = feature.text


def _status(node: Obj, _now: datetime) -> str:
    ready = get_condition(node, 'Ready')
    if ready is None:
        word = 'Unknown'
    elif ready.get('status') == 'True':
        word = 'Ready'
    else:
        word = 'NotReady'
    return f'{word},SchedulingDisabled' if spec_of(node).get('unschedulable') else word


def _roles(node: Obj, _now: datetime) -> str:
    labels = (node.get('metadata') or {}).get('labels') or {}
    roles = {k.removeprefix(ROLE_PREFIX) for k in labels if k.startswith(ROLE_PREFIX) and k != ROLE_PREFIX}
    if labels.get(ROLE_LABEL):
        roles.add(labels[ROLE_LABEL])
    return ','.join(sorted(roles)) or NONE


def _address(kind: str) -> Cell:
    def cell(node: Obj, _now: datetime) -> str:
        addresses = status_of(node).get('addresses') or ()
        return next((str(a['address']) for a in addresses if a.get('type') == kind and a.get('address')), NONE)

    return cell


def _kernel(node: Obj, _now: datetime) -> str:
    info = status_of(node).get('nodeInfo') or {}
    kernel = info.get('kernelVersion') or UNKNOWN
    return f'{kernel} ({info["architecture"]})' if info.get('architecture') else kernel


_INFO = 'status.nodeInfo'
_KERNEL = PrinterColumn('Kernel-Version', text(f'{_INFO}.kernelVersion', UNKNOWN), priority=1, description='Kernel.')
KIND = Kind(
    resource=gvk.NODES,
    strategy=NodeStrategy(),
    short=('no',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Status', _status, description='Whether the node is ready, and whether it takes new pods.'),
        PrinterColumn('Roles', _roles, description='Roles that its labels give it.'),
        AGE,
        PrinterColumn('Version', text(f'{_INFO}.kubeletVersion'), description='Version of the node agent.'),
        PrinterColumn('Internal-IP', _address('InternalIP'), priority=1, description='Address inside the cluster.'),
        PrinterColumn('External-IP', _address('ExternalIP'), priority=1, description='Address outside the cluster.'),
        PrinterColumn('OS-Image', text(f'{_INFO}.osImage', UNKNOWN), priority=1, description='Operating system.'),
        *changed_by(ungated.DEFAULT_AND_ARCH_COLUMNS, _KERNEL, _kernel),
        PrinterColumn(
            'Container-Runtime',
            text(f'{_INFO}.containerRuntimeVersion', UNKNOWN),
            priority=1,
            description='What runs the containers.',
        ),
    ),
    selectable={'spec.unschedulable': boolean('spec.unschedulable')},
)
