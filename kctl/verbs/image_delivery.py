"""Where the image of `kctl image build` goes: to files, to registries and to the nodes."""

import asyncio
import json
import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from kclient.blocking.errors import CommandError, Unreachable
from kclient.errors import ApiError, ConfigError
from kcore.contracts import registry
from kcore.env import Env
from kctl.verbs.image_nodes import Node, load_images, nodes_of
from kctl.verbs.lib.session import Session
from knode.images.reference import Reference, parse_reference
from knode.images.registry.manifests import digest_of
from knode.node.errors import os_text
from kubeling.build import images, outputs
from kubeling.build.build import Builder
from kubeling.build.cache import BuildCache
from kubeling.build.errors import BuildError
from kubeling.build.flags import BuildFlags
from kubeling.build.images import Image
from kubeling.build.outputs import Output
from kubeling.build.progress import Progress
from kubeling.cluster.archives.destinations import open_destination


class Delivery:
    """The destinations of an image. All of them are checked before the build. Methods raise CommandError, OSError."""

    def __init__(self, session: Session, flags: BuildFlags, wanted: Sequence[Output], progress: Progress) -> None:
        self._flags = flags
        self._outputs = wanted
        self._progress = progress
        texts = (*flags.tags, *(name for output in wanted for name in output.names))
        self.names = list(dict.fromkeys(map(parse_reference, texts)))
        kinds = {output.kind for output in wanted}
        push = flags.push or outputs.PUSH in kinds
        load = flags.load
        if load is None and (flags.nodes or outputs.LOAD in kinds):
            load = True
        self._check(needs_name=bool(push or flags.load or flags.nodes))
        self._pushed = list(self.names) if push else []
        self._loaded: list[Reference] = []
        self._nodes: list[Node] = []
        if not self.names or load is False or (load is None and (push or wanted)):
            return
        if flags.load or flags.nodes or _names_a_cluster(session):
            self._find_nodes(session)
        else:
            progress.say('No kubeconfig names a cluster, so the image stays local until `kctl image load NAME`.')

    def _check(self, *, needs_name: bool) -> None:
        if any(name.digest for name in self.names):
            raise BuildError('-t takes no digest')
        if needs_name and not self.names:
            raise BuildError('the image needs a name; give it one with -t')
        if sum(output.path == outputs.STANDARD_OUTPUT for output in self._outputs) > 1:
            raise BuildError('only one --output can go to standard output')
        for flag, path in (('--iidfile', self._flags.iidfile), ('--metadata-file', self._flags.metadata_file)):
            if path:
                outputs.check_file(flag, path)
        for key in (key for output in self._outputs for key in output.ignored):
            self._progress.warn(f'{key} in --output has no effect.')

    def _find_nodes(self, session: Session) -> None:
        """Find the nodes to load into. A name at the cluster's own image registry is pushed there instead."""
        try:
            self._nodes = nodes_of(session, self._flags.nodes)
            own = _own_registry(session) if any(name.host.startswith('localhost:') for name in self.names) else ''
        except (Unreachable, ApiError) as e:
            raise BuildError(f'{e}\nWith --no-load the build needs no cluster.') from None
        self._pushed = list(dict.fromkeys((*self._pushed, *(name for name in self.names if name.host == own))))
        self._loaded = [name for name in self.names if name.host != own]

    @property
    def uses_standard_output(self) -> bool:
        return any(output.path == outputs.STANDARD_OUTPUT for output in self._outputs)

    def deliver(self, builder: Builder, image: Image) -> int:
        """Push, write and load the image; return the exit code. Raises DamagedCache before damage is passed on."""
        cache = builder.cache
        digests = [layer.digest for layer in image.layers]
        written = [output for output in self._outputs if output.path]
        if written or self._pushed:
            cache.verify(digests)
        for name in self.names:
            images.keep(cache, image, name)
        if not self.names and not written:
            images.keep(cache, image, None)
        pushed_as = ''
        for name in self._pushed:
            with self._progress.step(f'pushing {name}'):
                pushed_as = digest_of(asyncio.run(builder.inputs.remote.push(image, name)))
                self._progress.say(f'  pushed {name.name}@{pushed_as}')
        for output in written:
            with _naming(output.path):
                self._write(output, builder, image)
        code = 0
        if self._loaded:
            with images.as_archived(cache, image, self._loaded) as archived:
                code = load_images([archived], self._nodes, self._progress.say)
        if code:  # a node verifies the layers that it lacks, so a rebuild need not read the others
            cache.verify(digests)
        self._report(cache, image, pushed_as)
        return code

    def _write(self, output: Output, builder: Builder, image: Image) -> None:
        cache = builder.cache
        if output.kind == outputs.FILES:
            builder.export(image, Path(os.path.realpath(output.path)))
        elif output.kind == outputs.LAYOUT:
            self._write_layout(cache, image, output.path)
        else:
            with open_destination(output.path, cache.env) as out:
                if output.kind == outputs.ARCHIVE:
                    images.write_archive(cache, {image: self.names}, out)
                else:
                    builder.export_archive(image, out)

    def _write_layout(self, cache: BuildCache, image: Image, directory: str) -> None:
        """Write an OCI layout. The index comes last, so that an earlier image there stays whole until then."""
        os.makedirs(os.path.join(directory, os.path.dirname(images.blob_path(image.id))), exist_ok=True)
        for layer in image.layers:
            path = os.path.join(directory, images.blob_path(layer.digest))
            with cache.blob(layer.digest).open('rb') as blob, open_destination(path, cache.env) as out:
                shutil.copyfileobj(blob, out)
        for name, data in images.documents(cache, {image: self.names}).items():
            with open_destination(os.path.join(directory, name), cache.env) as out:
                out.write(data)

    def _report(self, cache: BuildCache, image: Image, pushed_as: str) -> None:
        """Write the files of --iidfile and --metadata-file."""
        texts = {}
        if self._flags.iidfile:
            texts[self._flags.iidfile] = image.id
        if self._flags.metadata_file:
            metadata = {
                'containerimage.config.digest': image.id,
                'containerimage.digest': pushed_as or digest_of(images.manifest(cache, image)),
                'image.name': ','.join(map(str, self.names)),
            }
            texts[self._flags.metadata_file] = json.dumps(metadata, indent=2)
        for path, text in texts.items():
            with _naming(path), open_destination(path, cache.env) as out:
                out.write(text.encode())


@contextmanager
def _naming(path: str) -> Iterator[None]:
    """Name this destination in the errors of the block, so that a full disk is not blamed on the cache."""
    try:
        yield
    except BrokenPipeError:
        raise
    except OSError as e:
        raise CommandError(f'{path} cannot be written: {os_text(OSError(e.errno, e.strerror))}') from e
    except BuildError as e:
        if type(e) is not BuildError:
            raise
        raise CommandError(f'{path} cannot be written: {e}') from e


def _names_a_cluster(session: Session) -> bool:
    """Whether there is a cluster to load into. `kind delete cluster` leaves a kubeconfig without one."""
    if session.flags.kubeconfig or session.flags.context:
        return True
    files = [file for file in session.flags.files() if file.exists()]
    if not files:
        return 'KUBERNETES_SERVICE_HOST' in os.environ
    from kclient.kubefile import KubeFiles  # noqa: PLC0415 — a build without a cluster reads no YAML

    try:
        return bool(KubeFiles(files, Env.real()).current_context)
    except ConfigError as e:
        raise CommandError(str(e)) from None


def _own_registry(session: Session) -> str:
    try:
        found = session.http.get(
            f'/api/v1/namespaces/{registry.HOSTING_NAMESPACE}/configmaps/{registry.HOSTING_CONFIGMAP}'
        )
    except ApiError as e:
        if e.code not in {403, 404}:
            raise
        return ''
    import yaml  # noqa: PLC0415 — few builds need it

    announced = yaml.safe_load(found.get('data', {}).get(registry.HOSTING_KEY, ''))
    return str(announced.get('host', '')) if isinstance(announced, dict) else ''
