"""Enforces the parts of `--machine-programs refuse` and of Pod Security levels that the API server cannot check.

The API server judges a pod's spec. But the node decides whether an image becomes a stand-in, and whether a container
shares the machine's network or processes for lack of namespaces. It asks the API server for the level of the pod's
namespace before each start of a container. Without the API it uses the level that it read last. While it
knows none, a container that needs the level `privileged` waits.
"""

import asyncio
import os
from dataclasses import replace
from pathlib import Path

import structlog
from yarl import URL

from kclient.errors import ClientError
from kcore.contracts.programs import (
    ENFORCE_LABEL,
    has_unconfined_stand_ins,
    is_machine_program,
    is_stand_in,
    needs_machine,
    programs_refusal,
)
from kcore.meta.objects import Obj
from knode.images.catalogue import Image
from knode.images.confined import confine_stand_in, visible_machine_paths
from knode.images.environments import VENV_SCHEME
from knode.images.reference import parse_reference
from knode.images.registry.hosts import is_local
from knode.node.errors import ContainerConfigError, ImageError, RunError, SecurityLevelUnknown, os_text
from knode.pods import security
from knode.pods.host import NodeServices
from knode.pods.state import PodState
from knode.pods.static.manifest import is_static

log = structlog.get_logger('knode.pods')

RESTART_PATIENCE_S = 2.0
"""How long a pod that has already run here waits for the API to tell its Pod Security level."""


class Confinement:
    """Keeps one pod from the machine's files, processes and network where its namespace or the node forbids them."""

    def __init__(self, host: NodeServices, state: PodState) -> None:
        self._host = host
        self._state = state
        self._exempt = is_static(state.pod) or host.default_driver.capabilities.simulated
        """Whether the pod is exempt: the administrator writes static pods, and a simulated machine runs nothing."""

    async def read_pod_security_level(self) -> None:
        state = self._state
        is_trusted = self._host.default_driver.capabilities.is_traced and self._host.trust_traced_pods
        level = 'privileged' if self._exempt or is_trusted else await self._enforced()
        if level and level != state.checkpoint.level:
            state.checkpoint = replace(state.checkpoint, level=level)
            state.unsaved |= state.handle is not None

    async def _enforced(self) -> str:
        """The Pod Security level that the pod's namespace enforces; empty if it cannot be read from the API."""
        try:
            async with asyncio.timeout(RESTART_PATIENCE_S if self._state.handle else None):
                return await self._host.objects.pod_security_level(self._state.pod)
        except (ClientError, TimeoutError) as e:
            log.warning('namespace not read', err=f'{type(e).__name__}: {e}')
            return ''

    @property
    def _programs_refused(self) -> bool:
        return self._host.machine_programs == 'refuse' and not self._exempt

    def check(self, reference: str) -> None:
        """Raise ContainerConfigError if the pod may not run this image here.

        Call it before any work on the container.
        """
        state = self._state
        if self._programs_refused and needs_machine(reference):
            refusal = programs_refusal('node', self._host.machine_programs_remedy)
            raise ContainerConfigError(f'image "{reference}" is refused: {refusal}')
        if not state.confined:
            return
        if is_machine_program(reference):
            raise self._refusal(f'image "{reference}" is a program of the machine', 'Use a container image')
        can = state.driver.capabilities
        spec = state.pod['spec']
        if can.simulated:
            return
        status = 'Run it on a node that has namespaces (`kctl cluster status` shows how to get them)'
        if can.is_traced:
            trust = 'start a cluster that has only your own pods with KNODE_TRUST_TRACED_PODS=true'
            raise self._refusal('the container would be traced and not isolated', f'{status}, {trust}')
        if not can.isolates_pids and not spec.get('hostPID'):
            raise self._refusal("the container would see the machine's processes", status)
        if state.has_forbidden_network:
            remedy = 'Create the pod again with the annotation kubeling.dev/network=own'
            raise self._refusal("the pod has the machine's network", remedy if can.isolates_network else status)

    def pull_rights(self, container: Obj) -> tuple[int, ...] | None:
        """The capabilities for building the container's image; None: the agent's.

        Raises ImageError if it may not pull, and SecurityLevelUnknown if that cannot be decided yet.
        """
        reference = container['image']
        registry = self._host.images.registry
        if reference.startswith(VENV_SCHEME):
            context = security.merged(self._state.pod, container)
            can = self._host.default_driver.capabilities
            if can.is_traced:  # pip is not traced
                can = replace(can, change_user=os.geteuid() == 0)
            user = context.get('runAsUser')
            if can.change_user and user not in {None, os.geteuid()}:
                raise ImageError(
                    f'pip would run as root, but the container runs as user {user}; '
                    f'remove runAsUser, or have an administrator run `kctl image pull {reference}`'
                )
            return security.bounding(context, can) if can.change_user or not can.is_traced else None
        if self._state.confined and registry is not None and not self._host.images.is_hosted(reference):
            host = parse_reference(reference).host
            if is_local(URL(f'//{host}').host or '') and host not in registry.place.hosts.insecure:
                remedy = "Have it listed in the node's --insecure-registries"
                refusal = self._refusal(f"registry {host} is the machine's localhost", remedy)
                if isinstance(refusal, SecurityLevelUnknown):  # no pull has failed, so its back-off does not apply
                    raise refusal
                raise ImageError(str(refusal))
        return None

    def image(self, image: Image) -> Image:
        """The image as this pod may use it: a stand-in is confined, unless the owner has asked for the machine's files.

        Raises NodeError.
        """
        state = self._state
        can = self._state.driver.capabilities
        own_users = state.pod['spec'].get('hostUsers') is False and not is_machine_program(image.reference)
        is_required = state.confined or self._programs_refused or own_users
        is_asked = has_unconfined_stand_ins(self._host.stand_in_files, self._host.stand_in_writes)
        by_default = is_stand_in(image.id) and not is_asked
        if image.layers or can.simulated or not (is_required or by_default):
            return image
        problem = f'the stand-in for image "{image.reference}" would see the machine\'s files'
        if not (state.checkpoint.level or self._programs_refused or by_default):
            raise self._refusal(problem, '')
        registry = self._host.images.registry
        refusal = registry.refusal if registry else None
        why = refusal if can.has_mounts else 'this node has no mount namespaces'
        if why:
            allow = '' if state.confined or own_users else f'. To allow that, {self._how_to_unconfine(image)}'
            raise RunError(f'{problem}: {why} (`kctl cluster status` shows the remedy){allow}')
        seen = [
            path for path in visible_machine_paths() if state.paths.root.resolve().is_relative_to(Path(path).resolve())
        ]
        if seen:
            raise RunError(f'{problem}: move the data directory out of {seen[0]}')
        try:
            return confine_stand_in(image, state.paths.root / 'stand-in', self._host.env.disk)
        except OSError as e:
            raise RunError(os_text(e)) from e

    def _how_to_unconfine(self, image: Image) -> str:
        """What the owner does so that a stand-in, or the example, may run with the machine's files."""
        steps = ['start the cluster with --stand-in-files machine'] if is_stand_in(image.id) else []
        if self._programs_refused:
            steps.append(self._host.machine_programs_remedy)
        return ', and '.join(steps)

    def _refusal(self, problem: str, remedy: str) -> ContainerConfigError:
        namespace = self._state.pod['metadata']['namespace']
        level = self._state.checkpoint.level
        if not level:
            return SecurityLevelUnknown(
                f'{problem}, and this node has not read the Pod Security level of namespace "{namespace}" yet; '
                'it tries again until an API server answers'
            )
        return ContainerConfigError(
            f'{problem}, which the Pod Security level "{level}" of namespace "{namespace}" forbids. '
            f'{remedy}, or have the namespace labelled {ENFORCE_LABEL}=privileged'
        )
