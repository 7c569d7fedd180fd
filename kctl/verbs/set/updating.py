"""The part that the subcommands of `kctl set` share: choosing objects and containers, and sending the difference."""

import copy
from collections.abc import Callable
from fnmatch import fnmatchcase
from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj, get_path
from kctl import printers
from kctl.verbs.lib import flags, threeway, writing
from kctl.verbs.lib.session import Session
from kctl.verbs.lib.targets import objects

OPTIONS: Callable[[Any], Any] = flags.together(
    flags.ARGS,
    flags.FILES,
    flags.SELECTOR,
    flags.ALL,
    writing.LOCAL,
    writing.FIELD_MANAGER,
    writing.DRY_RUN,
    writing.OUTPUT,
)
CONTAINERS = click.option('-c', '--containers', default='*', help='Name of the containers; may have a *. Default: all.')
POD_SPECS = {
    ('v1', 'Pod'): 'spec',
    ('v1', 'ReplicationController'): 'spec.template.spec',
    ('apps/v1', 'DaemonSet'): 'spec.template.spec',
    ('apps/v1', 'Deployment'): 'spec.template.spec',
    ('apps/v1', 'ReplicaSet'): 'spec.template.spec',
    ('apps/v1', 'StatefulSet'): 'spec.template.spec',
    ('batch/v1', 'Job'): 'spec.template.spec',
    ('batch/v1', 'CronJob'): 'spec.jobTemplate.spec.template.spec',
}


def pod_spec_of(obj: Obj) -> Obj:
    """The spec of a pod, or of a workload's pods. Raises CommandError."""
    path = POD_SPECS.get((obj['apiVersion'], obj['kind']))
    spec = path and get_path(obj, path)
    if not isinstance(spec, dict):
        raise CommandError(f'{printers.label(obj)} is not a pod or does not have a pod template')
    return spec


def containers_of(obj: Obj, pattern: str = '*') -> list[Obj]:
    """The containers and init containers whose names match. Raises CommandError."""
    spec = pod_spec_of(obj)
    every = [*(spec.get('containers') or ()), *(spec.get('initContainers') or ())]
    return [container for container in every if fnmatchcase(container['name'], pattern)]


def update(
    session: Session, options: dict[str, Any], change: Callable[[Obj], None], done: str, *, also_unchanged: bool = False
) -> None:
    """Let `change` alter a copy of each chosen object, and patch the difference.

    also_unchanged: report an object even if there is no difference, as some of kubectl's subcommands do.
    """
    if not (options['args'] or options['files']):
        raise CommandError('one or more resources must be specified as <resource> <name> or <resource>/<name>')
    writer = writing.Writer(session, options, 'kctl-set')
    for target, obj in objects(session, options):
        with session.going_on():
            changed = copy.deepcopy(obj)
            change(changed)
            kind, patch = threeway.for_kind(obj, changed, obj)
            if patch or also_unchanged:
                writer.report(writer.patch(target.path, kind, patch, obj), done)
