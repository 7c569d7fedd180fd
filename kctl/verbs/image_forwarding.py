"""Runs the builder beside a cluster in a container, where this machine is not Linux."""

import os
from collections.abc import Iterator
from dataclasses import replace

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kctl.verbs.lib import forwarding
from kctl.verbs.lib.clusters import one_line_errors
from kctl.verbs.lib.session import Session
from kubeling.build import outputs
from kubeling.build.actions import parse_key_values
from kubeling.build.contexts import STANDARD_INPUT
from kubeling.build.flags import BuildFlags
from kubeling.build.plan import OCI_LAYOUT_PREFIX
from kubeling.cluster.settings.systems import IS_LINUX


def forward_unless_linux(session: Session, directory: str = '', flags: BuildFlags | None = None) -> None:
    """Return only where the builder can run. Raises BuildError, CommandError and SystemExit."""
    inside = forwarding.data_inside()
    if inside:
        session.flags = replace(session.flags, kubeconfig=str(inside / 'kubeconfig'), context=None)
    if IS_LINUX:
        return
    from kubeling.cluster.directory import supervisors  # noqa: PLC0415 — a build on Linux starts sooner

    data = supervisors.data_of(session.flags.files(), session.flags.context, Env.real())
    if data is None or not forwarding.has_container(data):
        raise CommandError('the builder needs Linux, or the kubeconfig of a cluster from `kctl cluster up --in docker`')
    files = [name for name in _files(directory, flags) if name and name != STANDARD_INPUT] if flags else []
    one_line_errors(forwarding.forward)(data, files, list(_variables(flags)) if flags else [])


def _files(directory: str, flags: BuildFlags) -> Iterator[str | None]:
    """The files that a build may read or write."""
    yield from (directory, flags.file, flags.iidfile, flags.metadata_file)
    yield from (outputs.parse(text).path for text in flags.output)
    sources = [text.partition('=')[2].removeprefix(OCI_LAYOUT_PREFIX) for text in flags.build_context]
    sources += [secret.get('source') or secret.get('id', '') for secret in map(parse_key_values, flags.secret)]
    yield from filter(os.path.exists, sources)


def _variables(flags: BuildFlags) -> Iterator[str]:
    """The names of the environment variables that a build may read."""
    yield from flags.build_arg
    for secret in map(parse_key_values, flags.secret):
        yield secret.get('env') or secret.get('source') or secret.get('id', '')
