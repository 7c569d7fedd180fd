"""The verbs for local images that `kctl image` and `kctl docker` share. The flags and the output are Docker's."""

import asyncio
import sys
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from functools import partial

import click

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kcore.ip import join_address
from kcore.meta.objects import Obj
from kctl.verbs.lib.session import GlobalFlags, Session, Verb, say, warn
from knode.images.door.registry_settings import Login
from knode.images.registry.manifests import digest_of
from kubeling.build import descriptions, local, logins
from kubeling.build.errors import errors_at_line
from kubeling.build.registries import Registries
from kubeling.cluster.archives.destinations import open_destination
from kubeling.cluster.errors import ClusterError
from kubeling.files import read_argument_text
from kubeling.text import formats

AS_DOCKER = 'kctl.docker'
"""Key of `click.Context.meta` that is present in the commands of `kctl docker`."""
PLATFORM_VARIABLE = 'DOCKER_DEFAULT_PLATFORM'
NAMES = click.argument('names', nargs=-1, required=True)
FORMAT = click.option('-f', '--format', 'template', default='', help='A Go template, or json.')
QUIET = click.option('-q', '--quiet', is_flag=True, help='Print only names or ids.')
PLATFORM = click.option('--platform', default='', metavar='linux/ARCH', help='Fail if the image has another platform.')


def configured_registries(session: Session) -> list[Registries]:
    """The settings of the current cluster if it is on this machine, of the user's file, and of `docker run`."""
    from kctl.verbs.lib.settings import user_defaults  # noqa: PLC0415 — most commands ask no registry
    from kubeling.cluster.compat.docker import registries  # noqa: PLC0415
    from kubeling.cluster.directory import supervisors  # noqa: PLC0415
    from kubeling.cluster.settings.layout import Layout  # noqa: PLC0415

    env = Env.real()
    try:
        data = supervisors.data_of(session.flags.files(), session.flags.context, env)
        sources = [Layout.load_or_default(data, env).settings] if data else []
        sources.append(user_defaults().values)
    except ClusterError as e:
        raise CommandError(str(e)) from None
    found = [Registries(settings.registry_mirrors, settings.insecure_registries) for settings in sources]
    named = {join_address(one.name, one.port): one.port for one in registries.every(env) if one.process(env)}
    return [*found, Registries(local_ports=named)]


def local_images(*, quiet: bool = False) -> AbstractContextManager[local.LocalImages]:
    session = Session(click.get_current_context().find_object(GlobalFlags) or GlobalFlags())
    return local.opened(Env.real(), Registries(configured=partial(configured_registries, session)), quiet=quiet)


def for_each[T](names: Sequence[str], action: Callable[[str], T], *, missing_ok: bool = False) -> tuple[list[T], int]:
    """Act on each name, also after a failure. Returns the results and the exit code."""
    results = []
    code = 0
    for name in names:
        try:
            results.append(action(name))
        except CommandError as e:
            warn(f'Error: {e}')
            if not (missing_ok and isinstance(e, local.NoSuchObject)):
                code = 1
    return results, code


def print_inspected(names: Sequence[str], describe: Callable[[str], Obj], template: str) -> int:
    objects, code = for_each(names, describe)
    say(formats.inspected(objects, template))
    return code


def describe_image(name: str) -> Obj:
    with local_images() as images:
        return descriptions.inspection(images.entries_of(name))


@click.command(cls=Verb)
@NAMES
@FORMAT
def inspect(names: Sequence[str], template: str) -> int:
    """Describe local images, by name or id."""
    return print_inspected(names, describe_image, template)


@click.command(cls=Verb)
@click.argument('source')
@click.argument('target')
def tag(source: str, target: str) -> None:
    """Give a local image another name. The nodes do not get it."""
    with local_images() as images:
        images.tag(source, target)


@click.command(cls=Verb)
@NAMES
@click.option('-o', '--output', default='-', metavar='FILE', help='The archive. Default: standard output.')
@PLATFORM
def save(names: Sequence[str], output: str, platform: str) -> None:
    """Write local images to an archive, which `docker load` and `kctl image load` read."""
    if output == '-' and sys.stdout.isatty():
        raise CommandError('an archive is not written to a terminal; name a file with -o')
    with local_images() as images, open_destination(output, Env.real()) as out:
        images.save(names, out, platform)


@click.command(cls=Verb)
@click.argument('name')
@QUIET
@PLATFORM
def push(name: str, platform: str, *, quiet: bool) -> None:
    """Push a local image to the registry in its name."""
    target = local.parse_image_name(name)
    with local_images(quiet=quiet) as images:
        manifest = images.push(target, platform)
    say(str(target) if quiet else f'{target.tag}: digest: {digest_of(manifest)} size: {len(manifest)}')


@click.command(cls=Verb)
@click.argument('server', default='')
@click.option('-u', '--username', default='', help="The user's name.")
@click.option('-p', '--password', default='', help='The password or token. Other users can see a command line.')
@click.option('--password-stdin', is_flag=True, help='Read the password from standard input.')
def login(server: str, username: str, password: str, *, password_stdin: bool) -> None:
    """Log in to a registry, and store the credentials where Docker does. Builds, pushes and local nodes use them."""
    if password_stdin:
        password = read_argument_text(None, 'surrogateescape').rstrip('\r\n')
    elif sys.stdin.isatty():
        username = username or click.prompt('Username', err=True)
        password = password or click.prompt('Password', hide_input=True, err=True)
    if not (username and password):
        raise CommandError('a login needs --username, and a password with --password-stdin')
    host = logins.host_of(server)
    with local_images() as images:
        asyncio.run(images.remote.check_login(host, Login(username, password)))
        file = logins.store(Env.real(), host, Login(username, password))
    if file:
        warn(f'Warning: the password is stored unencrypted in {file}.')
    say('Login Succeeded')


@click.command(cls=Verb)
@click.argument('server', default='')
def logout(server: str) -> None:
    """Remove the stored credentials of a registry."""
    say(f'Removing login credentials for {logins.host_of(server)}')
    with errors_at_line(0):
        logins.erase(Env.real(), logins.host_of(server))
