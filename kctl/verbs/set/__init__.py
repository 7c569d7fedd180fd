"""`kctl set`: change one feature of workloads, Services or role bindings. Source: kubectl pkg/cmd/set."""

from typing import Any

import click

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj
from kctl.verbs.lib import subjects, values
from kctl.verbs.lib.session import Family, Session, Verb, with_session
from kctl.verbs.set import env
from kctl.verbs.set.updating import CONTAINERS, OPTIONS, containers_of, pod_spec_of, update


@click.group('set', cls=Family, commands=[env.command], aliases={'sa': 'serviceaccount'})
def command() -> None:
    """Change one feature of objects: `set image deploy/web main=app:2`."""


@command.command('image', cls=Verb)
@with_session
@OPTIONS
def image(session: Session, **options: Any) -> None:
    """Set the images of containers: `set image deploy/web main=app:2`. The name `*` means all containers."""
    args, pairs = values.split_changes(options['args'], 'image', values.is_assignment)
    images = dict(values.pair(text, 'image') for text in pairs)
    if not images:
        raise CommandError('at least one image update is required')
    if '*' in images and len(images) > 1:
        raise CommandError(
            'all containers are already specified by *, but saw more than one container_name=container_image pairs'
        )

    def change(obj: Obj) -> None:
        for name, reference in images.items():
            found = [container for container in containers_of(obj) if name in ('*', container['name'])]
            if not found:  # the other containers still get their images
                session.failures.append(CommandError(f'unable to find container named "{name}"'))
            for container in found:
                container['image'] = reference

    update(session, options | {'args': args}, change, 'image updated')


@command.command('resources', cls=Verb)
@with_session
@OPTIONS
@CONTAINERS
@click.option('--limits', default='', help='Such as cpu=1,memory=1Gi.')
@click.option('--requests', default='', help='Such as cpu=100m,memory=256Mi.')
def resources(session: Session, **options: Any) -> None:
    """Set the requests and limits of containers: `set resources deploy/web --limits=memory=1Gi`."""
    wanted = values.given({kind: values.quantities(options[kind]) for kind in ('limits', 'requests')})
    if not wanted:
        raise CommandError('you must specify an update to requests or limits (in the form of --requests/--limits)')

    def change(obj: Obj) -> None:
        found = containers_of(obj, options['containers'])
        if not found:
            raise CommandError(f'unable to find container named {options["containers"]}')
        for container in found:
            present = container.get('resources') or {}
            container['resources'] = present | {kind: (present.get(kind) or {}) | wanted[kind] for kind in wanted}

    update(session, options, change, 'resource requirements updated')


@command.command('serviceaccount', cls=Verb)
@with_session
@OPTIONS
def serviceaccount(session: Session, **options: Any) -> None:
    """Set the ServiceAccount of a workload's pods: `set serviceaccount deploy/web robot`."""
    if not options['args']:
        raise CommandError('serviceaccount is required')
    *args, name = options['args']

    def change(obj: Obj) -> None:
        pod_spec_of(obj)['serviceAccountName'] = name

    update(session, options | {'args': args}, change, 'serviceaccount updated', also_unchanged=True)


@command.command('selector', cls=Verb)
@with_session
@OPTIONS
def selector(session: Session, **options: Any) -> None:
    """Replace the selector of a Service: `set selector service web app=web,track=stable`."""
    if not options['args']:
        raise CommandError('one selector is required')
    *args, text = options['args']
    wanted = values.label_selector(text)

    def change(obj: Obj) -> None:
        if (obj['apiVersion'], obj['kind']) != ('v1', 'Service'):
            raise CommandError('setting a selector is only supported for Services')
        if 'matchExpressions' in wanted:
            raise CommandError("a Service's selector has only the form key=value")
        obj.setdefault('spec', {})['selector'] = wanted.get('matchLabels')

    update(session, options | {'args': args}, change, 'selector updated', also_unchanged=True)


@command.command('subject', cls=Verb)
@with_session
@OPTIONS
@subjects.OPTIONS
def subject(session: Session, **options: Any) -> None:
    """Add subjects to a role binding: `set subject rolebinding admins --user=alice`."""
    named = {name: sorted(set(options[name])) for name in subjects.NAMES}
    if not any(named.values()):
        raise CommandError('you must specify at least one value of user, group or serviceaccount')

    def change(obj: Obj) -> None:
        if obj['kind'] not in ('RoleBinding', 'ClusterRoleBinding'):
            raise CommandError('setting subjects is only supported for RoleBinding/ClusterRoleBinding')
        namespace = obj['metadata'].get('namespace', '') if obj['kind'] == 'RoleBinding' else ''
        present = obj.get('subjects') or []
        obj['subjects'] = present + [new for new in subjects.named(named, namespace) if new not in present]

    update(session, options, change, 'subjects updated')
