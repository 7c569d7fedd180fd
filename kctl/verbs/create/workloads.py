"""`kctl create deployment`, `job` and `cronjob`.

Source: kubectl pkg/cmd/create/create_deployment.go, create_job.go, create_cronjob.go.
"""

import re
from collections.abc import Sequence

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import DEPLOYMENTS, Resource
from kcore.meta.objects import Obj
from kctl.verbs.create.form import Request, form
from kctl.verbs.lib import flags, targets, values

JOBS = Resource('batch', 'v1', 'jobs', 'Job')
CRONJOBS = Resource('batch', 'v1', 'cronjobs', 'CronJob')
NO_IMAGE = 'required flag(s) "image" not set'


def _container(name: str, image: str, command: Sequence[str]) -> Obj:
    return {'name': name, 'image': image, 'resources': {}, **values.given({'command': list(command)})}


def _name_of(image: str) -> str:
    repository = re.split('[:@]', image.rpartition('/')[2])[0]
    return re.sub('[^a-z0-9]+', '-', repository.lower()).strip('-') or 'main'


@form('deployment', DEPLOYMENTS, takes_command=True)
@click.option('--image', 'images', multiple=True, callback=flags.listed, help='Image of a container; may be repeated.')
@click.option('-r', '--replicas', type=int, default=1, help='Number of pods.')
@click.option('--port', type=int, help='A port of the first container.')
def deployment(request: Request) -> Obj:
    """Create a Deployment: `create deployment web --image=nginx --replicas=3`."""
    options = request.options
    if not options['images']:
        raise CommandError(NO_IMAGE)
    if request.command and len(options['images']) > 1:
        raise CommandError('cannot specify multiple --image options and command')
    containers = [_container(_name_of(image), image, request.command) for image in options['images']]
    if options['port']:
        containers[0]['ports'] = [{'containerPort': options['port']}]
    labels = {'app': request.name}
    template = {'metadata': {'labels': labels}, 'spec': {'containers': containers}}
    spec = {'replicas': options['replicas'], 'selector': {'matchLabels': labels}, 'template': template, 'strategy': {}}
    return {'metadata': {'labels': labels}, 'spec': spec, 'status': {}}


def _job_spec(request: Request, restart: str) -> Obj:
    container = _container(request.name, request.options['image'], request.command)
    return {'template': {'metadata': {}, 'spec': {'restartPolicy': restart, 'containers': [container]}}}


@form('job', JOBS, takes_command=True)
@click.option('--image', default='', help='Image of the container.')
@click.option('--from', 'source', default='', help='cronjob/NAME, whose template the Job gets.')
def job(request: Request) -> Obj:
    """Create a Job: `create job once --image=busybox -- date`, `create job now --from=cronjob/nightly`."""
    source = request.options['source']
    if bool(source) == bool(request.options['image']):
        raise CommandError('either --image or --from must be specified')
    if not source:
        return {'spec': _job_spec(request, 'Never'), 'status': {}}
    cron_job = targets.fetch(request.session, targets.named(request.session, [source])[0])
    if cron_job['kind'] != 'CronJob' or request.command:
        raise CommandError('--from takes cronjob/NAME, and no command')
    template = cron_job['spec']['jobTemplate']
    owner = {key: cron_job['metadata'][key] for key in ('name', 'uid')}
    given = template.get('metadata') or {}
    meta = {
        'labels': given.get('labels'),
        'annotations': {'cronjob.kubernetes.io/instantiate': 'manual', **(given.get('annotations') or {})},
        'ownerReferences': [{'apiVersion': 'batch/v1', 'kind': 'CronJob', 'controller': True, **owner}],
    }
    return {'metadata': values.given(meta), 'spec': template['spec'], 'status': {}}


@form('cronjob', CRONJOBS, takes_command=True)
@click.option('--image', required=True, help='Image of the container.')
@click.option('--schedule', required=True, help='In the format of cron, such as "*/5 * * * *".')
@click.option('--restart', default='', help='Restart policy of the pods: OnFailure, the default, or Never.')
def cronjob(request: Request) -> Obj:
    """Create a CronJob: `create cronjob nightly --image=busybox --schedule=@daily -- date`."""
    options = request.options
    template = {'metadata': {'name': request.name}, 'spec': _job_spec(request, options['restart'] or 'OnFailure')}
    return {'spec': {'schedule': options['schedule'], 'jobTemplate': template}, 'status': {}}


COMMANDS = (deployment, job, cronjob)
