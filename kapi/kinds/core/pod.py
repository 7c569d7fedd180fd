"""Pod: containers that live and die together on one node."""

from __future__ import annotations

from collections.abc import Iterator

from kapi.kinds.base import BuiltinStrategy, fill_empty
from kapi.kinds.core.pod_columns import POD_COLUMNS, row_conditions
from kapi.kinds.core.pod_qos import qos_class
from kapi.kinds.core.pod_resize import check_resize
from kapi.kinds.core.pod_update import check_ephemeral_update, check_pod_status, check_spec_update
from kapi.kinds.field import Field, Root
from kapi.kinds.podspec.annotated import (
    check_annotation_update,
    check_pod_annotations,
    check_profiles_agree,
    match_apparmor,
)
from kapi.kinds.podspec.defaults import CONTAINER_LISTS, GRACE_PERIOD_S, default_pod, drop_init_annotations
from kapi.kinds.podspec.placement import merge_label_keys
from kapi.kinds.podspec.spec import check_pod_spec
from kapi.kinds.podspec.volumes import check_volumes_of_pod
from kapi.kinds.podspec.warnings import warn_name, warn_pod
from kapi.kinds.printing import boolean
from kapi.kinds.resources import normalize_resources
from kapi.kinds.rules import warn_ip
from kapi.registry.kind import Kind, Status
from kapi.registry.strategy import Invalid
from kcore.contracts import simulation
from kcore.features.gates import Gates
from kcore.meta import gvk
from kcore.meta.objects import Obj, annotations_of, is_pod_finished, spec_of, status_of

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
    keeps_normal_form = True

    def default(self, obj: Obj) -> None:
        default_pod(obj)

    def default_update(self, new: Obj, old: Obj) -> None:
        if new.get('spec') == old['spec']:
            drop_init_annotations(new)
        else:
            default_pod(new)

    def default_status(self, obj: Obj) -> None:
        status = status_of(obj)
        for key in ('initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses'):
            for container in status.get(key) or ():
                for amounts in (container.get('allocatedResources'), *container.get('resources', {}).values()):
                    normalize_resources(amounts if isinstance(amounts, dict) else None)
        addresses = [address.get('ip', '') for address in status.get('podIPs') or ()]
        if status.get('podIP') and addresses[:1] != [status['podIP']]:
            status['podIPs'] = [{'ip': status['podIP']}]
        elif addresses:
            status['podIP'] = addresses[0]

    def adapt(self, new: Obj, old: Obj | None) -> list[str]:
        super().adapt(new, old)
        return [*match_apparmor(new)] if old is None else _address_warnings(new, old, self.gates)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        if old is None:
            new['status'] = {'phase': 'Pending', 'qosClass': qos_class(new)}
            if new['spec'].get('schedulingGates'):
                new['status']['conditions'] = [
                    _GATED | {'lastTransitionTime': new['metadata'].get('creationTimestamp')}
                ]
            if 'affinity' in new['spec']:
                merge_label_keys(new)

    def prepare_status(self, new: Obj, old: Obj) -> None:
        status = new.setdefault('status', {})
        if qos := status_of(old).get('qosClass'):
            fill_empty(status, qosClass=qos)

    def check(self, obj: Field) -> None:
        _annotations(obj)
        spec = obj['spec']
        check_pod_spec(spec)
        check_volumes_of_pod(obj)
        for container in spec.each(*CONTAINER_LISTS):
            if (image := container.get('image')) and image != image.strip():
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
        check_annotation_update(pod := status.parent)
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
            warn_pod(obj)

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


def _address_warnings(new: Obj, old: Obj, gates: Gates) -> list[str]:
    """Warnings about the pod's IP addresses, the only ones that a write through /status gets."""
    root, before = Root(new, gates=gates), status_of(old)
    for key in ('podIPs', 'hostIPs'):
        if status_of(new).get(key) != before.get(key):
            for address in root['status'][key]:
                warn_ip(address['ip'])
    return [f'{found.field}: {found.message}' for found in root.errors]


def _annotations(pod: Field) -> None:
    if annotations_of(pod.value):
        check_pod_annotations(pod['metadata']['annotations'], pod['spec'])


STRATEGY = PodStrategy()


def pod_resize(new: Obj, old: Obj, gates: Gates) -> list[Invalid]:
    """Validate a write through `pods/resize`."""
    strategy = STRATEGY.under(gates)
    return [*strategy.new_errors(new, old, strategy.check), *strategy.errors(new, old, check_resize)]


def pod_ephemeral(new: Obj, old: Obj, gates: Gates) -> list[Invalid]:
    """Validate a write through `pods/ephemeralcontainers`."""
    strategy = STRATEGY.under(gates)
    return [*strategy.new_errors(new, old, strategy.check), *strategy.errors(new, old, check_ephemeral_update)]


KIND = Kind(
    resource=gvk.PODS,
    strategy=STRATEGY,
    short=('po',),
    categories=('all',),
    subresources=(Status(),),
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
        simulation.SIMULATOR: simulation.simulator_of_pod,
        'status.nominatedNodeName': 'status.nominatedNodeName',
    },
)
