"""The flags of `kctl image build`, and what the planner and the builder get from them.

Source: Docker's manual of `docker buildx build`; buildx's commands/build.go and store/storeutil.
"""

import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from kcore import textfile
from kcore.env import Env
from kcore.ip import ip_address
from knode.images.reference import parse_reference
from knode.images.registry import manifests
from knode.node.errors import ImageError
from knode.node.linux import loopback
from kubeling.build import contexts
from kubeling.build.actions import parse_key_values
from kubeling.build.build import Options
from kubeling.build.errors import BuildError
from kubeling.build.outputs import Output
from kubeling.build.plan import EPOCH, OCI_LAYOUT_PREFIX, PlanRequest
from kubeling.build.platforms import Platform
from kubeling.build.registries import Registries
from kubeling.build.running import Surroundings
from kubeling.build.steps import Context, Network

SECRET_BYTES_MAX = 500 << 10
PROXIES = {
    'http_proxy': 'httpProxy',
    'https_proxy': 'httpsProxy',
    'ftp_proxy': 'ftpProxy',
    'no_proxy': 'noProxy',
    'all_proxy': 'allProxy',
}
"""The build arguments that every RUN gets without an ARG, with their names in Docker's config.json."""
MOUNT_NAMESPACE = 'BUILDKIT_CACHE_MOUNT_NS'
_IMAGE = 'docker-image://'


@dataclass(frozen=True, slots=True)
class BuildFlags:
    """The flags as they were given. `kctl.verbs.image_build` describes them."""

    tags: Sequence[str]
    file: str | None
    target: str
    build_arg: Sequence[str]
    label: Sequence[str]
    secret: Sequence[str]
    build_context: Sequence[str]
    platform: str
    network: Network | None
    add_host: Sequence[str]
    no_cache: bool
    no_cache_filter: Sequence[str]
    pull: bool
    registry_mirror: Sequence[str]
    insecure_registry: Sequence[str]
    output: Sequence[str]
    push: bool
    load: bool | None
    nodes: Sequence[str]
    iidfile: str | None
    metadata_file: str | None
    quiet: bool
    progress: str | None


def arguments(flags: BuildFlags, env: Env) -> dict[str, str]:
    """The build arguments. A name without a value takes that of the environment. Raises BuildError, OSError."""
    texts = [
        f'{text}={os.environ[text]}' if '=' not in text and text in os.environ else text for text in flags.build_arg
    ]
    given = _pairs('build-arg', [text for text in texts if '=' in text])
    if EPOCH in os.environ:
        given.setdefault(EPOCH, os.environ[EPOCH])
    named = {name.lower() for name in given}
    configured = {name.upper(): value for name, value in _configured_proxies(env).items() if name not in named}
    return configured | given


def _configured_proxies(env: Env) -> dict[str, str]:
    """The default proxies in Docker's config.json. A file that cannot be read has none, and a pull reports it."""
    path = Path(os.environ.get('DOCKER_CONFIG') or Path.home() / '.docker', 'config.json')
    try:
        config = manifests.decode_document(textfile.decode(env.disk.read(path), path).encode(), 'file')
    except OSError, ImageError, textfile.NotUtf8:
        return {}
    default = manifests.object_at(manifests.object_at(config, 'proxies'), 'default')
    return {name: str(default[key]) for name, key in PROXIES.items() if default.get(key)}


def request(flags: BuildFlags, context: Context, given: dict[str, str]) -> PlanRequest:
    """Make the planner's request from the flags. given: the build arguments. Raises BuildError, OSError."""
    sources = _pairs('build-context', flags.build_context)
    return PlanRequest(
        context,
        Platform.own().architecture,
        platform=flags.platform,
        target=flags.target,
        arguments=given,
        labels=_pairs('label', [text if '=' in text else f'{text}=' for text in flags.label]),
        secrets=[parse_key_values(text).get('id', '') for text in flags.secret],
        named={name: _named_context(name, source) for name, source in sources.items()},
    )


def options(
    flags: BuildFlags,
    outputs: Sequence[Output],
    given: dict[str, str],
    configured: Callable[[], Sequence[Registries]] = tuple,
) -> Options:
    """Make the builder's options from the flags. given: the build arguments. Raises BuildError, ImageError, OSError."""
    insecure = [
        parse_reference(name).host for output in outputs if output.insecure for name in (*output.names, *flags.tags)
    ]
    proxies: dict[str, str] = {}
    for name, value in given.items():
        if name.lower() in PROXIES:
            proxies |= {name.lower(): value, name.upper(): value}
    around = Surroundings(
        secrets=dict(map(_secret, flags.secret)),
        proxies=proxies,
        hosts=[_host(text, flags.network) for text in flags.add_host],
        network=flags.network or 'default',
    )
    return Options(
        Registries(flags.registry_mirror, (*flags.insecure_registry, *insecure), flags.pull, configured),
        around,
        no_cache=flags.no_cache,
        no_cache_stages=[name.lower() for name in flags.no_cache_filter],
        keeps_file_times=any(output.keeps_file_times for output in outputs),
        mount_namespace=given.get(MOUNT_NAMESPACE, ''),
    )


def _pairs(flag: str, texts: Sequence[str]) -> dict[str, str]:
    bad = [text for text in texts if text.find('=') < 1]
    if bad:
        raise BuildError(f'--{flag} {bad[0]} is not NAME=VALUE')
    return dict(text.split('=', 1) for text in texts)


def _named_context(name: str, source: str) -> Context | Path | str:
    if source.startswith(OCI_LAYOUT_PREFIX):
        return Path(source.removeprefix(OCI_LAYOUT_PREFIX))
    if source.startswith(_IMAGE):
        return source.removeprefix(_IMAGE)
    if not os.path.isdir(source):
        raise BuildError(f'--build-context {name}: {source} is no directory, {_IMAGE} or {OCI_LAYOUT_PREFIX}')
    return contexts.context(source)


def _secret(text: str) -> tuple[str, bytes]:
    given = parse_key_values(text)
    name = given.get('id', '')
    kind = given.get('type', '')
    if not name or given.keys() - {'id', 'type', 'source', 'env'} or kind not in {'', 'file', 'env'}:
        raise BuildError('--secret needs id=ID, and src=FILE or env=NAME')
    source = given.get('env') or given.get('source') or name
    if kind == 'env' or 'env' in given or (not kind and 'source' not in given and name in os.environ):
        if source not in os.environ:
            raise BuildError(f'the variable for the secret {name} is not set')
        return name, os.fsencode(os.environ[source])
    return name, contexts.read(os.path.expanduser(source), SECRET_BYTES_MAX)


def _host(text: str, network: Network | None) -> tuple[str, str]:
    """The name and the address of an --add-host."""
    name, _, address = text.partition('=' if '=' in text else ':')
    if address == 'host-gateway':
        address = (loopback.outer_address() if network != 'host' else '') or '127.0.0.1'
    mistake = BuildError(f'--add-host {text} is not NAME=ADDRESS')
    if not re.fullmatch(r'[^\s#]+', name):
        raise mistake
    try:
        return name, str(ip_address(address.strip('[]')))
    except ValueError:
        raise mistake from None
