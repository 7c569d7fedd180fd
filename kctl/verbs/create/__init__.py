"""`kctl create -f`, and the subcommands that make an object of one kind from flags."""

from typing import Any

import click

from kclient.blocking import manifests
from kclient.blocking.errors import CommandError
from kctl.verbs.create import data, network, policy, rbac, token, user, workloads
from kctl.verbs.lib import flags, targets, writing
from kctl.verbs.lib.making import SAVE_CONFIG, annotated
from kctl.verbs.lib.session import Family, Session, with_session

SUBCOMMANDS = (
    *data.COMMANDS,
    *network.COMMANDS,
    *policy.COMMANDS,
    *rbac.COMMANDS,
    *workloads.COMMANDS,
    token.command,
    user.command,
)
ALIASES = {
    'cj': 'cronjob',
    'cm': 'configmap',
    'deploy': 'deployment',
    'ing': 'ingress',
    'ns': 'namespace',
    'pc': 'priorityclass',
    'pdb': 'poddisruptionbudget',
    'resourcequota': 'quota',
    'sa': 'serviceaccount',
    'svc': 'service',
}


@click.group('create', cls=Family, commands=SUBCOMMANDS, aliases=ALIASES, invoke_without_command=True)
@with_session
@flags.FILES
@flags.KUSTOMIZE
@flags.SELECTOR
@SAVE_CONFIG
@writing.FIELD_MANAGER
@writing.VALIDATE
@writing.DRY_RUN
@writing.OUTPUT
def command(session: Session, **options: Any) -> None:
    """Create objects from manifests or by name: `create -f app.yaml`, `create namespace x`."""
    if click.get_current_context().invoked_subcommand:
        return
    if not options['files']:
        raise CommandError('must specify one of -f and -k')
    writer = writing.Writer(session, options, 'kctl-create')
    # These objects need no name, so they are not handled as targets.
    found = manifests.read(options['files'], recursive=options['recursive'])
    found = [manifest for manifest in found if targets.selected(options, manifest.obj)]
    if not found:
        raise CommandError('no objects passed to create')
    for manifest in found:
        with session.going_on(manifest.doing('creating')):
            resource = targets.resolve(session, manifest).resource
            obj = manifest.obj
            path = resource.path(obj['metadata'].get('namespace'))
            writer.report(writer.send('POST', path, annotated(obj) if options['save_config'] else obj), 'created')
