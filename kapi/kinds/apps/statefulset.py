"""StatefulSet: pods with names, order and storage of their own."""

from datetime import datetime

from kapi.kinds.base import ensure_spec, fill_empty, put_defaults
from kapi.kinds.compare import differences, without_fields
from kapi.kinds.core.claim_spec import check_claim_spec, default_claim_spec, warn_claim_spec
from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.podspec.spec import check_template, check_template_metadata
from kapi.kinds.printing import AGE, CONTAINERS, IMAGES
from kapi.kinds.resources import normalize_resources
from kapi.kinds.rules import check_int_or_percent
from kapi.kinds.workloads import WorkloadStrategy, check_keeps_running, check_workload_selector
from kapi.registry.kind import Kind, PrinterColumn, ScaleSubresource, StatusSubresource
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

HISTORY_LIMIT = 10
_MUTABLE = (
    'replicas',
    'ordinals',
    'template',
    'updateStrategy',
    'revisionHistoryLimit',
    'persistentVolumeClaimRetentionPolicy',
    'minReadySeconds',
)
_FIXED = (
    "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', 'updateStrategy', "
    "'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden"
)


class StatefulSetStrategy(WorkloadStrategy):
    rechecks_name = False
    name_check = staticmethod(names.dns_label)
    parts_of_replicas = ('readyReplicas', 'currentReplicas', 'updatedReplicas', 'availableReplicas')
    ready_name = 'status.readyReplicas'

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, replicas=1, revisionHistoryLimit=HISTORY_LIMIT)
        fill_empty(spec, podManagementPolicy='OrderedReady')
        update = spec.setdefault('updateStrategy', {})
        if not update.get('type'):
            update['type'] = 'RollingUpdate'
            update.setdefault('rollingUpdate', {})
        if update['type'] == 'RollingUpdate' and 'rollingUpdate' in update:
            put_defaults(update['rollingUpdate'], partition=0)
            if self.gates.is_enabled('MaxUnavailableStatefulSet'):
                put_defaults(update['rollingUpdate'], maxUnavailable=1)
        fill_empty(
            spec.setdefault('persistentVolumeClaimRetentionPolicy', {}), whenDeleted='Retain', whenScaled='Retain'
        )
        default_template(spec.setdefault('template', {}), self.gates)
        for claim in spec.get('volumeClaimTemplates') or ():
            claim.update(apiVersion='v1', kind='PersistentVolumeClaim')
            fill_empty(claim.setdefault('status', {}), phase='Pending')
            normalize_resources(claim['status'].get('capacity'))
            normalize_resources(claim['status'].get('allocatedResources'))
            default_claim_spec(ensure_spec(claim))

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        if spec.get('podManagementPolicy') not in {'OrderedReady', 'Parallel'}:
            spec['podManagementPolicy'].invalid("must be 'OrderedReady' or 'Parallel'")
        _update_strategy(spec['updateStrategy'])
        for policy in spec['persistentVolumeClaimRetentionPolicy'].present('whenDeleted', 'whenScaled'):
            policy.one_of('Retain', 'Delete')
        spec.not_negative('replicas', 'minReadySeconds')
        spec['ordinals'].not_negative('start')
        if not check_workload_selector(spec, 'statefulset'):
            spec['selector'].invalid('')
        elif self.gates.is_enabled(ungated.STATEFULSET_TEMPLATE_VALIDATED):
            check_template(_as_its_pods(spec))
        else:
            check_template_metadata(spec['template'])
        check_keeps_running(spec['template']['spec'], 'StatefulSet')

    def check_create(self, obj: Field) -> None:
        obj['spec']['serviceName'].optional(names.dns_label)
        for claim in (
            obj['spec']['volumeClaimTemplates'] if self.gates.is_enabled(ungated.STATEFULSET_TEMPLATE_VALIDATED) else ()
        ):
            check_claim_spec(claim['spec'])

    def check_update(self, obj: Field) -> None:
        spec = obj['spec']
        if self.gates.is_enabled(ungated.MORE_DECLARATIVE_ERRORS):
            spec.immutable('selector', 'volumeClaimTemplates', 'serviceName', 'podManagementPolicy')
        elif differences(without_fields(spec.old, *_MUTABLE), without_fields(spec.value, *_MUTABLE)):
            spec.forbidden(_FIXED)

    def warn(self, obj: Field) -> None:
        super().warn(obj)
        for claim in obj['spec']['volumeClaimTemplates']:
            warn_claim_spec(claim.holding(claim.get('spec')) if obj.old is None else claim['spec'].named('Spec'))
        limit = obj['spec']['revisionHistoryLimit']
        if limit.number < 0:
            limit.warn('a negative value retains all historical revisions; a value >= 0 is recommended')


def _as_its_pods(spec: Field) -> Field:
    """The pod template as the StatefulSet's pods will have it, for validation.

    It gains a volume for each claim template, and loses the names that the controller overwrites.
    """
    template = spec['template']
    pod = without_fields(template.get('spec'), 'hostname', 'subdomain')
    claims = dict.fromkeys(claim['metadata']['name'].text for claim in spec['volumeClaimTemplates'])
    if claims:
        others = [volume for volume in pod.get('volumes') or () if volume.get('name', '') not in claims]
        pod['volumes'] = [{'name': name, 'persistentVolumeClaim': {'claimName': name}} for name in claims] + others
    return template.holding(without_fields(template.value) | {'spec': pod})


def _update_strategy(strategy: Field) -> None:
    rolling = strategy['rollingUpdate']
    if strategy.get('type') == 'RollingUpdate':
        rolling.not_negative('partition')
        if 'maxUnavailable' in rolling and not check_int_or_percent(rolling['maxUnavailable']):
            rolling['maxUnavailable'].invalid('cannot be 0')
    elif strategy.get('type') != 'OnDelete':
        strategy.invalid("must be 'RollingUpdate' or 'OnDelete'")
    elif rolling.given:
        rolling.invalid("only allowed for updateStrategy 'RollingUpdate'")


def _ready(obj: Obj, _now: datetime) -> str:
    return f'{get_path(obj, "status.readyReplicas") or 0}/{get_path(obj, "spec.replicas") or 0}'


KIND = Kind(
    resource=Resource('apps', 'v1', 'statefulsets', 'StatefulSet'),
    strategy=StatefulSetStrategy(),
    short=('sts',),
    categories=('all',),
    subresources=(ScaleSubresource('spec.replicas', 'status.replicas', 'spec.selector'), StatusSubresource()),
    columns=(
        PrinterColumn('Ready', _ready, description='Pods that are ready, of all that are wanted.'),
        AGE,
        CONTAINERS,
        IMAGES,
    ),
)
