"""Pod: containers that run together on one node."""

import copy
from collections.abc import Iterator

from kapi.kinds.base import BuiltinStrategy, fill_empty, put_defaults
from kapi.kinds.core.pod_columns import POD_COLUMNS, row_conditions
from kapi.kinds.core.pod_qos import qos_class
from kapi.kinds.core.pod_resize import check_resize
from kapi.kinds.core.pod_update import check_ephemeral_update, check_pod_status, check_spec_update
from kapi.kinds.field import Field, Root
from kapi.kinds.podspec.annotated import (
    MIRROR_ANNOTATION,
    check_annotation_update,
    check_pod_annotations,
    check_profiles_agree,
    has_interpreted_annotation,
    match_apparmor,
)
from kapi.kinds.podspec.defaults import (
    CONTAINER_LISTS,
    GRACE_PERIOD_S,
    LATE_DEFAULTS,
    default_pod,
    drop_init_annotations,
)
from kapi.kinds.podspec.placement import merge_label_keys
from kapi.kinds.podspec.pod_resources import default_pod_resources
from kapi.kinds.podspec.replicas import once_for_replicas
from kapi.kinds.podspec.spec import check_pod_spec
from kapi.kinds.podspec.volumes import check_volumes_of_pod
from kapi.kinds.podspec.warnings import warn_name, warn_pod
from kapi.kinds.printing import boolean
from kapi.kinds.resources import normalize_resources
from kapi.kinds.rules import warn_ip
from kapi.registry.kind import Kind, StatusSubresource
from kapi.registry.strategy import Invalid
from kcore.contracts import simulation
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import gvk
from kcore.meta.objects import Obj, annotations_of, is_pod_finished, spec_of, status_of

_STATUS_LISTS = ('initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses')
_CLAIM_STATUSES = ('resourceClaimStatuses', 'extendedResourceClaimStatus')
_GATED = {
    'type': 'PodScheduled',
    'status': 'False',
    'lastProbeTime': None,
    'reason': 'SchedulingGated',
    'message': 'Scheduling is blocked due to non-empty scheduling gates',
}


class PodStrategy(BuiltinStrategy):
    status_keeps = ('ownerReferences',)
    returns_deleted_object = True
    graceful = True
    status_on_create = True  # `prepare` keeps only its class of service
    keeps_normal_form = True
    spares_equal_parts = True

    def default(self, obj: Obj) -> None:
        default_pod(obj, self.gates)

    def default_update(self, new: Obj, old: Obj) -> None:
        if new.get('spec') == old['spec']:
            drop_init_annotations(new)
        else:
            default_pod(new, self.gates)

    def default_status(self, obj: Obj) -> None:
        status = status_of(obj)
        for holder in (status, *(container for key in _STATUS_LISTS for container in status.get(key) or ())):
            for amounts in (holder.get('allocatedResources'), *holder.get('resources', {}).values()):
                normalize_resources(amounts if isinstance(amounts, dict) else None)
        addresses = [address.get('ip', '') for address in status.get('podIPs') or ()]
        if status.get('podIP') and addresses[:1] != [status['podIP']]:
            status['podIPs'] = [{'ip': status['podIP']}]
        elif addresses:
            status['podIP'] = addresses[0]

    def default_patched(self, obj: Obj) -> None:
        """Leave the deprecated `serviceAccount` as it is, even if the patch has changed `serviceAccountName`."""
        spec = obj['spec']
        accounts = {key: spec.pop(key) for key in ('serviceAccountName', 'serviceAccount') if key in spec}
        super().default_patched(obj)
        spec |= accounts

    def adapt(self, new: Obj, old: Obj | None) -> list[str]:
        super().adapt(new, old)
        return [*match_apparmor(new, self.gates)] if old is None else _address_warnings(new, old, self.gates)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        spec = new['spec']
        if old is not None:
            if 'resources' in old['spec'] and self.gates.is_enabled(LATE_DEFAULTS):  # an older client leaves them out
                spec.setdefault('resources', copy.deepcopy(old['spec']['resources']))
            return
        if 'resources' in spec and self.gates.is_enabled(LATE_DEFAULTS):
            default_pod_resources(spec, thorough=True)
        new['status'] = {'phase': 'Pending', 'qosClass': status_of(new).get('qosClass') or qos_class(new, self.gates)}
        if spec.get('schedulingGates'):
            new['status']['conditions'] = [_GATED | {'lastTransitionTime': new['metadata'].get('creationTimestamp')}]
        if 'affinity' in spec or 'topologySpreadConstraints' in spec:
            merge_label_keys(new, self.gates)

    def prepare_status(self, new: Obj, old: Obj) -> None:
        status = new.setdefault('status', {})
        before = status_of(old)
        qos = before.get('qosClass')
        if qos:
            fill_empty(status, qosClass=qos)
        _keep_generations(status, before)
        if self.gates.is_enabled(ungated.STATUS_KEEPS_CLAIM_STATUSES):
            put_defaults(status, **{key: copy.deepcopy(before[key]) for key in _CLAIM_STATUSES if key in before})

    def check(self, obj: Field) -> None:
        _annotations(obj)
        spec = obj['spec']
        _check_spec(obj)
        check_volumes_of_pod(obj)
        if spec.get('resourceClaims') and MIRROR_ANNOTATION in annotations_of(obj.value):
            obj.entry('').forbidden('static pods do not support resource claims')
        for container in spec.each(*CONTAINER_LISTS):
            image = container.get('image')
            if image and image != image.strip():
                container['image'].invalid('must not have leading or trailing whitespace')

    def check_create(self, obj: Field) -> None:
        spec = obj['spec']
        if spec.get('ephemeralContainers'):
            spec['ephemeralContainers'].forbidden('cannot be set on create')
        if spec.get('nodeName') and spec.get('schedulingGates'):
            spec['nodeName'].forbidden('cannot be set until all schedulingGates have been cleared')
        check_profiles_agree(obj)

    def check_update(self, obj: Field) -> None:
        check_annotation_update(obj)
        check_spec_update(obj['spec'])

    def check_status(self, status: Field) -> None:
        pod = status.parent
        check_annotation_update(pod)
        if annotations_of(pod.value) != annotations_of(pod.old):
            _annotations(pod)
        check_pod_status(status)

    def validate(self, new: Obj, old: Obj | None) -> Iterator[Invalid]:
        if old is not None and new.get('spec') == old.get('spec'):  # most updates change only the metadata
            return self.new_errors(new, old, self._recheck_name, _annotations, check_annotation_update)
        return super().validate(new, old)

    def warn(self, obj: Field) -> None:
        if obj.old is None:
            warn_name(obj, "the Pod's hostname")
            (warn_pod if has_interpreted_annotation(obj.value) else _warn_of_spec)(obj)

    def grace_period_s(self, obj: Obj, requested_s: int | None) -> int:
        """The request's grace period, or else the spec's. An unscheduled or finished pod gets none."""
        spec = spec_of(obj)
        wanted = requested_s
        if wanted is None:
            own = spec.get('terminationGracePeriodSeconds')
            wanted = GRACE_PERIOD_S if own is None else int(own)
        if not spec.get('nodeName') or is_pod_finished(obj):
            return 0
        return 1 if wanted < 0 else wanted


def _keep_generations(status: Obj, before: Obj) -> None:
    """Keep the stored `observedGeneration` of the status and its conditions if the writer has left it out."""
    generation = before.get('observedGeneration')
    if generation:
        fill_empty(status, observedGeneration=generation)
    unmarked = [c for c in status.get('conditions') or () if not c.get('observedGeneration')]
    if unmarked:
        stored = {c.get('type'): c.get('observedGeneration') for c in reversed(before.get('conditions') or ())}
        for condition in unmarked:
            generation = stored.get(condition.get('type'))
            if generation:
                condition['observedGeneration'] = generation


def _address_warnings(new: Obj, old: Obj, gates: Gates) -> list[str]:
    """Warnings about the pod's IP addresses, the only ones that a write through /status gets."""
    status = status_of(new)
    before = status_of(old)
    if status is before:
        return []
    root = Root(new, gates=gates)
    for key in ('podIPs', 'hostIPs'):
        if status.get(key) != before.get(key):
            for address in root['status'][key]:
                warn_ip(address['ip'])
    return [f'{found.field}: {found.message}' for found in root.errors]


def _annotations(pod: Field) -> None:
    if has_interpreted_annotation(pod.value):
        check_pod_annotations(pod['metadata']['annotations'], pod['spec'])


_check_spec = once_for_replicas(lambda pod: check_pod_spec(pod['spec']))
_warn_of_spec = once_for_replicas(warn_pod)
STRATEGY = PodStrategy()


def pod_resize(new: Obj, old: Obj, gates: Gates) -> list[Invalid]:
    """Validate a write through `pods/resize`."""
    strategy = STRATEGY.under(gates)
    refusals = strategy.errors(new, old, check_resize)
    if refusals and refusals[0].field == '[]':  # the pod cannot be resized at all
        return refusals
    return [*strategy.new_errors(new, old, strategy.check), *refusals]


def pod_ephemeral(new: Obj, old: Obj, gates: Gates) -> list[Invalid]:
    """Validate a write through `pods/ephemeralcontainers`."""
    strategy = STRATEGY.under(gates)
    return [*strategy.new_errors(new, old, strategy.check), *strategy.errors(new, old, check_ephemeral_update)]


KIND = Kind(
    resource=gvk.PODS,
    strategy=STRATEGY,
    short=('po',),
    categories=('all',),
    subresources=(StatusSubresource(),),
    columns=POD_COLUMNS,
    row_conditions=row_conditions,
    selectable={
        'spec.nodeName': 'spec.nodeName',
        'spec.restartPolicy': 'spec.restartPolicy',
        'spec.schedulerName': 'spec.schedulerName',
        'spec.serviceAccountName': 'spec.serviceAccountName',
        'spec.hostNetwork': boolean('spec.hostNetwork'),
        'status.phase': 'status.phase',
        'status.podIP': 'status.podIP',
        'status.podIPs': 'status.none',  # known, and always empty
        'spec.host': 'spec.nodeName',
        simulation.SIMULATOR_LABEL: simulation.simulator_of_pod,
        'status.nominatedNodeName': 'status.nominatedNodeName',
    },
)
