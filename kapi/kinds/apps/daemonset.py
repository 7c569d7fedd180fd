"""DaemonSet: one pod on every fitting node."""

import re

from kapi.errors import UndecodableObject
from kapi.kinds.base import ensure_spec, fill_empty, put_defaults
from kapi.kinds.compare import differences
from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.podspec.spec import check_template
from kapi.kinds.podspec.warnings import warn_pod
from kapi.kinds.printing import AGE, CONTAINERS, IMAGES, SELECTOR, labels_at, number
from kapi.kinds.rules import check_int_or_percent
from kapi.kinds.workloads import WorkloadStrategy, check_keeps_running, check_workload_selector
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.features import ungated
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of

HISTORY_LIMIT = 10
TEMPLATE_GENERATION = 'deprecated.daemonset.template.generation'


class DaemonSetStrategy(WorkloadStrategy):
    rechecks_name_until = ungated.UPDATES_TAKE_ANY_GENERATE_NAME

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, revisionHistoryLimit=HISTORY_LIMIT)
        update = spec.setdefault('updateStrategy', {})
        fill_empty(update, type='RollingUpdate')
        if update['type'] == 'RollingUpdate':
            put_defaults(update.setdefault('rollingUpdate', {}), maxUnavailable=1, maxSurge=0)
        elif 'rollingUpdate' in update:
            put_defaults(update['rollingUpdate'], maxUnavailable=0, maxSurge=0)
        obj['metadata'].setdefault('annotations', {}).setdefault(TEMPLATE_GENERATION, '0')
        default_template(spec.setdefault('template', {}), self.gates)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        """Count the versions of the template in an annotation. The controller labels pods with that count."""
        known, sent = (annotations_of(obj).get(TEMPLATE_GENERATION, '0') for obj in (old or new, new))
        if not re.fullmatch('[-+]?[0-9]+', sent) and (old is None or sent != known):
            why = f'strconv.ParseInt: parsing "{sent}": invalid syntax'
            raise UndecodableObject('DaemonSet', 'v1', why)
        count = int(known) if re.fullmatch('[1-9][0-9]{0,17}', known) else 1
        if old is not None and differences(old['spec'].get('template'), new['spec'].get('template')):
            count += 1
        new['metadata']['annotations'][TEMPLATE_GENERATION] = str(count)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        check_workload_selector(spec, 'daemonset')
        check_template(spec['template'])
        check_keeps_running(spec['template']['spec'], 'DaemonSet')
        spec.not_negative('minReadySeconds', 'revisionHistoryLimit')
        kind = spec['updateStrategy']['type']
        rolling = spec['updateStrategy']['rollingUpdate']
        if kind.value == 'RollingUpdate':
            amounts = [check_int_or_percent(rolling[key]) for key in ('maxUnavailable', 'maxSurge')]
            if all(amounts):
                rolling['maxSurge'].invalid('may not be set when maxUnavailable is non-zero')
            elif not any(amounts):
                rolling['maxUnavailable'].required('cannot be 0 when maxSurge is 0')
        elif kind.value != 'OnDelete':
            kind.parent.unsupported('RollingUpdate', 'OnDelete')

    def warn(self, obj: Field) -> None:
        if obj['spec']['template'].changed:
            warn_pod(obj['spec']['template'])


KIND = Kind(
    resource=Resource('apps', 'v1', 'daemonsets', 'DaemonSet'),
    strategy=DaemonSetStrategy(),
    short=('ds',),
    categories=('all',),
    subresources=(StatusSubresource(),),
    row_omits=(TEMPLATE_GENERATION,),
    columns=(
        PrinterColumn(
            'Desired', number('status.desiredNumberScheduled'), 'integer', description='Nodes that should run it.'
        ),
        PrinterColumn('Current', number('status.currentNumberScheduled'), 'integer', description='Nodes that run it.'),
        PrinterColumn('Ready', number('status.numberReady'), 'integer', description='Pods that are ready.'),
        PrinterColumn(
            'Up-to-date', number('status.updatedNumberScheduled'), 'integer', description='Pods of the newest template.'
        ),
        PrinterColumn(
            'Available', number('status.numberAvailable'), 'integer', description='Pods ready for long enough.'
        ),
        PrinterColumn(
            'Node Selector', labels_at('spec.template.spec.nodeSelector'), description='Labels that nodes must have.'
        ),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
)
