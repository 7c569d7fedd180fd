"""CronJob: jobs on a schedule."""

from datetime import datetime

from kapi.kinds.base import BuiltinStrategy, ensure_spec, fill_empty, put_defaults
from kapi.kinds.batch.job_spec import check_job_spec, default_failure_rules, warn_job_spec
from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.podspec.warnings import warn_name
from kapi.kinds.printing import AGE, NONE, UNSET, age_at, containers_cell, count_of, selector_at, text
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kcore import cron
from kcore.features import ungated
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path

NAME_MAX = 52
_POD = 'spec.jobTemplate.spec.template.spec'


class CronJobStrategy(BuiltinStrategy):
    rechecks_name = False

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        fill_empty(spec, concurrencyPolicy='Allow')
        put_defaults(spec, suspend=False, successfulJobsHistoryLimit=3, failedJobsHistoryLimit=1)
        job = ensure_spec(spec.setdefault('jobTemplate', {}))
        default_template(job.setdefault('template', {}), self.gates)
        if self.gates.is_enabled(ungated.CRONJOB_CONDITION_DEFAULTS):
            default_failure_rules(job)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        job = obj['spec']['jobTemplate']['spec']
        if spec['schedule'].require():
            _schedule(spec['schedule'])
        spec['timeZone'].if_set(_time_zone)
        spec['concurrencyPolicy'].choice('Allow', 'Forbid', 'Replace')
        spec.not_negative('startingDeadlineSeconds', 'successfulJobsHistoryLimit', 'failedJobsHistoryLimit')
        check_job_spec(job)
        if 'selector' in job:
            job['selector'].invalid('`selector` will be auto-generated')
        if job['manualSelector']:
            job['manualSelector'].unsupported('nil', 'false')

    def check_create(self, obj: Field) -> None:
        name = obj['metadata']['name']
        if len(name) > NAME_MAX:
            name.invalid(names.too_long(NAME_MAX))

    def warn(self, obj: Field) -> None:
        warn_name(obj)
        if obj['spec'].changed:
            warn_job_spec(obj['spec']['jobTemplate']['spec'])
        if 'TZ' in obj['spec']['schedule']:
            obj.warn(
                'cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see '
                'https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details'
            )


def _schedule(schedule: Field) -> None:
    """Validate a cron schedule. It may name a time zone only if the stored schedule does."""
    try:
        cron.parse(schedule.text)
    except ValueError as e:
        schedule.invalid(str(e))
    if 'TZ' in schedule and 'TZ' not in schedule.stored:
        schedule.invalid('cannot use TZ or CRON_TZ in schedule, use timeZone field instead')
    elif 'TZ' in schedule and 'timeZone' in schedule.parent:
        schedule.invalid('cannot use both timeZone field and TZ or CRON_TZ in schedule')


def _time_zone(name: str) -> names.Complaints:
    if not name:
        return ('timeZone must be nil or non-empty string',)
    if name.casefold() == 'local':
        return ('timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones',)
    try:
        cron.load_zone(name)
    except ValueError as e:
        return (str(e),)
    return ()


def _suspend(obj: Obj, _now: datetime) -> str:
    value = get_path(obj, 'spec.suspend')
    return UNSET if value is None else str(bool(value))


KIND = Kind(
    resource=Resource('batch', 'v1', 'cronjobs', 'CronJob'),
    strategy=CronJobStrategy(),
    short=('cj',),
    categories=('all',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Schedule', text('spec.schedule'), description='When, in cron form.'),
        PrinterColumn('Timezone', text('spec.timeZone', NONE), description='In which time zone.'),
        PrinterColumn('Suspend', _suspend, 'boolean', description='Whether it is held back.'),
        PrinterColumn('Active', count_of('status.active'), 'integer', description='Jobs that run now.'),
        PrinterColumn('Last Schedule', age_at('status.lastScheduleTime', NONE), description='Time since the last one.'),
        AGE,
        PrinterColumn('Containers', containers_cell('name', _POD), priority=1, description='Names of the containers.'),
        PrinterColumn('Images', containers_cell('image', _POD), priority=1, description='Images of the containers.'),
        PrinterColumn(
            'Selector', selector_at('spec.jobTemplate.spec.selector'), priority=1, description='Selector of the pods.'
        ),
    ),
)
