"""`kctl envtest`: the variables that make a Go project's envtest suites run on Kubeling."""

import os
import shlex
from pathlib import Path

import click

from kclient.blocking.errors import CommandError
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.features.gates import DEFAULT, minor_of
from kctl.verbs.lib import flags
from kctl.verbs.lib.clusters import DIRECTORY
from kctl.verbs.lib.session import Verb, say, warn
from kubeling.cluster.compat import nearest
from kubeling.cluster.compat.envtest import assets, switches


@click.command('envtest', cls=Verb)
@click.option(
    '--with',
    'parts',
    metavar='PARTS',
    multiple=True,
    callback=flags.listed,
    help='gc: collect garbage and delete namespaces. controllers: run all. pods: also schedule and simulate pods.',
)
@click.option('--kubernetes-version', metavar='1.NN', help='The release to serve. Default: that of the project.')
@click.option('--dir', 'folder', type=DIRECTORY, help='Where to write the programs. Default: ~/.cache/kubeling.')
def command(parts: tuple[str, ...], kubernetes_version: str | None, folder: Path | None) -> None:
    """Print the variables that run envtest suites on Kubeling: `eval "$(kctl envtest)"`."""
    env = Env.real()
    try:
        switch = switches.highest(parts)
        if kubernetes_version is not None:
            release = f'1.{minor_of(kubernetes_version)}'
            source = ''
        elif asked := assets.asked(Path.cwd(), env):
            release = nearest.release(*asked, lambda text: warn(f'Warning: {text}.'))
            source = f' (from {asked[1]})'
        else:
            release = DEFAULT.release
            source = ''
        variables = assets.write(folder, release, switch, env)
    except BadSetting as e:
        raise CommandError(str(e)) from None
    except OSError as e:
        raise CommandError(f'{e.filename}: {e.strerror}') from None
    if os.environ.get('USE_EXISTING_CLUSTER', '').lower() == 'true':
        warn('Warning: USE_EXISTING_CLUSTER is set, so envtest starts no API server.')
    warn(f'envtest gets Kubernetes {release}{source}, with {",".join(parts) or "no controllers"}.')
    say('\n'.join(f'export {name}={shlex.quote(value)}' for name, value in variables.items()))
