"""Job: pods that run to completion."""

from datetime import datetime

from kapi.kinds.base import BuiltinStrategy, ensure_spec, fill_empty, put_defaults
from kapi.kinds.batch.job_spec import check_job_spec, default_failure_rules, warn_job_spec
from kapi.kinds.batch.job_status import check_job_status
from kapi.kinds.compare import differences, without_fields
from kapi.kinds.core.pod_update import without_node_placement
from kapi.kinds.field import IMMUTABLE, INT32_MAX, Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.podspec.warnings import warn_name
from kapi.kinds.printing import AGE, CONTAINERS, IMAGES, SELECTOR, changed_by
from kapi.kinds.workloads import check_workload_selector, misses
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, condition_is, deleting, get_path, labels_of, name_of, spec_of, uid_of
from kcore.meta.times import human_duration, parse_time

BACKOFF_LIMIT = 6
UID_LABEL = 'batch.kubernetes.io/controller-uid'
NAME_LABEL = 'batch.kubernetes.io/job-name'
OLD_UID_LABEL = 'controller-uid'
OLD_NAME_LABEL = 'job-name'


class JobStrategy(BuiltinStrategy):
    """The write strategy of Jobs.

    Unless the client chose a selector itself, the job's uid becomes the label that finds its pods.
    """

    default_propagation = 'Orphan'
    orphan_warning = (
        'child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them '
        'or set propagationPolicy=Orphan to suppress this warning'
    )

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        if 'parallelism' not in spec:
            put_defaults(spec, completions=1, parallelism=1)
        put_defaults(
            spec,
            completionMode='NonIndexed',
            suspend=False,
            manualSelector=False,
            backoffLimit=INT32_MAX if 'backoffLimitPerIndex' in spec else BACKOFF_LIMIT,
            podReplacementPolicy='Failed' if 'podFailurePolicy' in spec else 'TerminatingOrFailed',
        )
        default_failure_rules(spec)
        default_template(spec.setdefault('template', {}), self.gates)
        labels = labels_of(spec['template'])
        if labels:
            fill_empty(obj['metadata'], labels=labels)  # one map, as upstream: both get the generated labels

    def prepare(self, new: Obj, old: Obj | None) -> None:
        spec = new['spec']
        if old is None and not spec['manualSelector']:
            put_defaults(spec['template'].setdefault('metadata', {}).setdefault('labels', {}), **_generated_labels(new))
            fill_empty(spec, selector={})
            spec['selector'].setdefault('matchLabels', {}).setdefault(UID_LABEL, uid_of(new))

    def default_stored(self, obj: Obj) -> None:
        labels = labels_of(obj['spec']['template'])
        if labels:
            fill_empty(obj['metadata'], labels=dict(labels))

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        check_job_spec(spec)
        well_formed = check_workload_selector(spec, 'job')
        if not spec['manualSelector'] and spec['selector'].given:
            generated = _generated_labels(obj.value)
            _check_generated_labels(spec, generated)
            if well_formed and misses(spec['selector'], generated):
                spec['selector'].invalid('`selector` not auto-generated')
        last_host = f'{name_of(obj.value)}-{spec["completions"].number - 1}'
        if spec.get('completionMode') == 'Indexed' and spec['completions'].number > 0 and names.dns_label(last_host):
            obj['metadata']['name'].invalid(f'will not able to create pod with invalid DNS label: {last_host}')

    def check_update(self, obj: Field) -> None:
        spec = obj['spec']
        spec.immutable(
            'selector', 'completionMode', 'podFailurePolicy', 'backoffLimitPerIndex', 'managedBy', 'successPolicy'
        )
        _check_template_update(spec['template'], obj.old)
        completions = spec['completions']
        if spec.get('completionMode') != 'Indexed':
            spec.immutable('completions')
        elif completions.given and completions.changed and completions.value != spec.get('parallelism'):
            completions.invalid('can only be modified in tandem with spec.parallelism')

    def check_status(self, status: Field) -> None:
        check_job_status(status)

    def warn(self, obj: Field) -> None:
        warn_name(obj)
        if obj['spec'].changed:
            warn_job_spec(obj['spec'])


def _generated_labels(job: Obj) -> dict[str, str]:
    return {UID_LABEL: uid_of(job), OLD_UID_LABEL: uid_of(job), NAME_LABEL: name_of(job), OLD_NAME_LABEL: name_of(job)}


def _check_generated_labels(spec: Field, generated: dict[str, str]) -> None:
    labels = spec['template']['metadata']['labels']
    for key, value in generated.items():
        label = labels.entry(key)
        if not label.given:
            label.required(f"must be '{value}'")
        elif label.value != value:
            label.holding(labels.value).invalid(f"must be '{value}'")


def _check_template_update(template: Field, stored: Obj) -> None:
    """Validate a change of a Job's pod template.

    A suspended Job that has never run may change its scheduling fields. With the gates, so may a suspended
    Job that has the condition Suspended and no active pods, and both may also change their resources.
    """
    suspended = spec_of(stored).get('suspend')
    started = get_path(stored, 'status.startTime')
    at_rest = suspended and (not started or condition_is(stored, 'Suspended')) and not get_path(stored, 'status.active')
    moves = (
        at_rest
        if template.gates.is_enabled('MutableSchedulingDirectivesForSuspendedJobs')
        else suspended and not started
    )
    old, new = (_without_scheduling(one) if moves else one for one in (template.old, template.value))
    if at_rest and template.gates.is_enabled('MutablePodResourcesForSuspendedJobs'):
        if differences(_without_resources(old['spec']), _without_resources(new['spec'])):
            template['spec'].invalid(IMMUTABLE)
    elif differences(old, new):
        template.invalid(IMMUTABLE)


def _without_resources(spec: Obj) -> Obj:
    return spec | {
        key: [without_fields(c, 'resources') for c in spec.get(key) or ()] for key in ('containers', 'initContainers')
    }


def _without_scheduling(template: Obj) -> Obj:
    spec = without_fields(without_node_placement(template['spec']), 'tolerations', 'schedulingGates')
    return {'metadata': without_fields(template.get('metadata'), 'labels', 'annotations'), 'spec': spec}


_STATES = (
    ('Complete', 'Complete'),
    ('Failed', 'Failed'),
    ('', 'Terminating'),
    ('Suspended', 'Suspended'),
    ('FailureTarget', 'FailureTarget'),
)


def _status(job: Obj, _now: datetime) -> str:
    for condition, word in _STATES:
        if condition_is(job, condition) if condition else deleting(job):
            return word
    return 'Running'


def _finer_status(job: Obj, now: datetime) -> str:
    status = _status(job, now)
    return 'SuccessCriteriaMet' if status == 'Running' and condition_is(job, 'SuccessCriteriaMet') else status


def _completions(job: Obj, _now: datetime) -> str:
    succeeded = get_path(job, 'status.succeeded') or 0
    spec = spec_of(job)
    if spec.get('completions') is not None:
        return f'{succeeded}/{spec["completions"]}'
    parallel = spec.get('parallelism') or 0
    return f'{succeeded}/1 of {parallel}' if parallel > 1 else f'{succeeded}/1'


def _duration(job: Obj, now: datetime) -> str:
    start = get_path(job, 'status.startTime')
    end = get_path(job, 'status.completionTime')
    if not start:
        return ''
    return human_duration(((parse_time(end) if end else now) - parse_time(start)).total_seconds())


KIND = Kind(
    resource=Resource('batch', 'v1', 'jobs', 'Job'),
    strategy=JobStrategy(),
    categories=('all',),
    subresources=(StatusSubresource(),),
    columns=(
        *changed_by(
            ungated.JOBS_SHOW_SUCCESS_CRITERIA,
            PrinterColumn('Status', _status, description='Where the job stands.'),
            _finer_status,
        ),
        PrinterColumn('Completions', _completions, description='Pods that succeeded, of all that should.'),
        PrinterColumn('Duration', _duration, description='How long it ran.'),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
    selectable={'status.successful': 'status.succeeded'},
)
