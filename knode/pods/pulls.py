"""Image pulls of one pod, for its containers and its `image` volumes: pull policies, events and back-off.

A failed pull shows ErrImagePull first, then ImagePullBackOff until the next try, or until the image arrives in another
way. The image of a volume is resolved once for all containers.
An image that was pulled with the Secret of a pod counts as missing for pods without that login.
Source: pkg/kubelet/images/image_manager.go, KEP-2535, KEP-4639.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

import structlog

from kclient.errors import ClientError
from kcore.backoff import Backoff
from kcore.contracts.programs import is_machine_program, is_stand_in
from kcore.features import ungated
from kcore.meta.gvk import SECRETS
from kcore.meta.objects import Obj
from kcore.meta.times import format_duration
from knode.images.arrivals import ImageWaiter
from knode.images.catalogue import Image
from knode.images.registry.keyring import Keyring, keyring_of_secrets
from knode.images.store import ImagePull, PullSecrets
from knode.node.errors import ImageError, InvalidImageName
from knode.pods.cases import GapCase
from knode.pods.confinement import Confinement
from knode.pods.host import NodeServices
from knode.pods.model import CONTAINER_CREATING, SPEC_FIELD_OF_KIND, Start, WaitingReason, containers_of
from knode.pods.state import PodState

log = structlog.get_logger('knode.pulls')

PULL_BASE_S = 10.0
PULL_CAP_S = 300.0
FIRST_REPORT_S = 10.0
"""A long pull emits a progress event after this time, and again each time its duration has doubled."""
ERR_IMAGE_PULL_S = 1.0
"""How long ErrImagePull is shown before ImagePullBackOff takes its place."""
LOGIN_EVENTS_MAX = 3
"""Most events of one pull about unused logins. More would crowd out the event about its result."""
OWN_LOGINS = 'KubeletEnsureSecretPulledImages'

Say = Callable[[str, str, str], None]


class _ImageRequest(NamedTuple):
    """An image that the pod wants."""

    user: str
    """What needs the image: the name of a container, or `/` and the name of a volume."""
    source: Obj
    """The container's spec, or these fields of it for a volume: `image`, `imagePullPolicy`."""
    say: Say

    @property
    def key(self) -> tuple[str, str]:
        return self.user, self.source['image']

    @property
    def is_volume(self) -> bool:
        return self.user.startswith('/')


class Pulls:
    """Gets the images of one pod, by their pull policies."""

    def __init__(
        self, host: NodeServices, state: PodState, pulled: Callable[[str], None], confinement: Confinement
    ) -> None:
        """pulled: called with a container's name when a pull that it waits for has ended."""
        self._host = host
        self._state = state
        self._pulled = pulled
        self._confinement = confinement
        self._failed: dict[tuple[str, str], tuple[Backoff, float, str]] = {}
        """Failed pulls: the back-off, its end in wall seconds, and the error."""
        self._under_way: dict[tuple[str, str], ImagePull] = {}
        self._report_at: dict[tuple[str, str], float] = {}
        """The duration at which each pull emits its next progress event."""
        self._offered: dict[str, str] = {}
        """The image that the node had under the requested name at the last attempt of each container or volume."""
        self._waiters: dict[str, ImageWaiter] = {}
        self._of_volumes: dict[str, Image] = {}
        self.seconds = 0.0
        """Total duration of the pod's pulls."""
        self.resolved: dict[str, str] = {}
        """The latest `Image.id` of each container and volume."""

    def release(self, user: str | None = None) -> None:
        """Stop waiting for the pulls of one container or volume, or of all. A pull without waiters is cancelled."""
        for key in [key for key in self._under_way if user in {None, key[0]}]:
            self._under_way.pop(key).release()
            del self._report_at[key]
        for name in [name for name in self._waiters if user in {None, name}]:
            self._host.images.arrivals.remove(self._waiters.pop(name))

    async def images(self, action: Start) -> tuple[Image, dict[str, Image]] | WaitingReason:
        """The container's image and those of its volumes by name, or why the container has to wait."""
        pod = self._state.pod
        c = action.container
        mounted = {m['name'] for m in c.get('volumeMounts') or ()}
        volumes = {
            v['name']: v['image'] for v in pod['spec'].get('volumes') or () if 'image' in v and v['name'] in mounted
        }
        for name in (name for name in volumes if name not in self._of_volumes):
            source = {'image': volumes[name].get('reference', ''), 'imagePullPolicy': volumes[name].get('pullPolicy')}
            found = await self._get(_ImageRequest(f'/{name}', source, partial(self._host.emit, pod)))
            if isinstance(found, WaitingReason):
                return found
            self._of_volumes[name] = found
        say = partial(self._host.emit, pod, container=c['name'], where=SPEC_FIELD_OF_KIND[action.kind])
        found = await self._get(_ImageRequest(c['name'], c, say))
        return (
            found if isinstance(found, WaitingReason) else (found, {name: self._of_volumes[name] for name in volumes})
        )

    async def _get(self, request: _ImageRequest) -> Image | WaitingReason:
        """The image, or why it is missing. Its arrival then ends the wait and the back-off."""
        arrivals = self._host.images.arrivals
        reference = request.source['image']
        if request.key not in self._under_way:
            offer = arrivals.offer(reference)
            if offer != self._offered.get(request.user):
                self._failed.pop(request.key, None)
            self._offered[request.user] = offer
        found = await self._try(request)
        if isinstance(found, WaitingReason) and request.key not in self._under_way:
            self._waiters[request.user] = ImageWaiter(
                reference, self._offered[request.user], partial(self._wake, request)
            )
            arrivals.add(self._waiters[request.user])
            if found.reason == 'ErrImagePull' and self._host.gates.is_enabled(ungated.PULL_SECRET_WARNING_ON_FAILURE):
                await self._report_missing_secrets(self._state.pod)
        return found

    async def _try(self, request: _ImageRequest) -> Image | WaitingReason:
        key = request.key
        say = request.say
        reference = request.source['image']
        policy = request.source.get('imagePullPolicy')
        damage = await self._host.images.verify(reference) if request.is_volume else ''
        if damage:
            say('Warning', 'ImageDamaged', damage)
        now = self._host.env.clock.wall().timestamp()
        try:
            pull = self._under_way.get(key)
            if pull is not None:
                return self._follow(key, pull, now, say)
            self.release(request.user)  # the container's image may have been changed during a pull
            found = await self._present(request)
            if found is not None:
                self._say_present(reference, found, policy, say)
                return self._use(key, found)
            if policy != 'Never':
                return self._back_off(key, now, say) or self._start(request, now)
        except InvalidImageName as e:
            say('Warning', 'InspectFailed', str(e))
            say('Warning', 'Failed', 'Error: InvalidImageName')
            return WaitingReason('InvalidImageName', str(e), now + PULL_CAP_S)
        except ImageError as e:  # it cannot be pulled
            if policy != 'Never':
                return self._back_off(key, now, say) or self._fail(key, e, now, say, asked=False)
        message = f'Container image "{reference}" is not present with pull policy of Never'
        say('Warning', 'ErrImageNeverPull', message)
        say('Warning', 'Failed', 'Error: ErrImageNeverPull')
        return WaitingReason('ErrImageNeverPull', message, now + PULL_BASE_S)

    async def _present(self, request: _ImageRequest) -> Image | None:
        """The node's image, if the pod may use it without a pull. Raises ImageError."""
        reference = request.source['image']
        store = self._host.images
        stand_in = not request.is_volume
        if request.is_volume and is_machine_program(reference):
            raise InvalidImageName(f'"{reference}" is a program of the machine; a volume needs a container image')
        if request.source.get('imagePullPolicy') == 'Always' and store.is_pulled(reference, stand_in=stand_in):
            return None
        found = store.find(reference, stand_in=stand_in)
        return found if found is not None and await self._may_use(found) else None

    async def _may_use(self, image: Image) -> bool:
        state = self._state
        if not image.logins or not self._host.gates.is_enabled(OWN_LOGINS):
            return True
        attempts = state.driver.observe(state.handle) if state.handle else ()
        if any(image.id in {r.facts.image_id, *r.facts.volume_images} for r in attempts):  # a restart needs no API
            return True
        return any(set(login.marks) & set(image.logins) for _, login in (await self._keyring(state.pod)).entries)

    def _say_present(self, reference: str, image: Image, policy: str | None, say: Say) -> None:
        """Emit the Pulled event for a local image. With policy Always, one without a registry is pulled in no time."""
        if policy == 'Always':
            self._host.metrics.image_pulled(0.0, image.size_bytes)
            say('Normal', 'Pulled', _pulled(reference, 0.0, 0.0, image))
            if self._host.images.registry is not None and not (is_machine_program(reference) or is_stand_in(image.id)):
                text = f'This node asks no registry for "{reference}". With the pull policy Always, a kubelet would'
                say('Warning', 'PullSkipped', f'{text}, and fail if none has it. Set imagePullPolicy: IfNotPresent')
                self._host.record_pod_case(GapCase.PULL_SKIPPED, self._state.pod)
        else:
            allowed = ' and can be accessed by the pod' if self._host.gates.is_enabled(OWN_LOGINS) else ''
            say('Normal', 'Pulled', f'Container image "{reference}" already present on machine{allowed}')

    def end_back_offs(self) -> None:
        self._failed.clear()

    def _back_off(self, key: tuple[str, str], now: float, say: Say) -> WaitingReason | None:
        _, until, why = self._failed.get(key, (None, 0.0, ''))
        if until <= now:
            return None
        message = f'Back-off pulling image "{key[1]}"'
        say('Normal', 'BackOff', message)
        say('Warning', 'Failed', 'Error: ImagePullBackOff')
        return WaitingReason('ImagePullBackOff', f'{message}: ErrImagePull: {why}', until)

    def _start(self, request: _ImageRequest, now: float) -> WaitingReason:
        pod = self._state.pod
        key = request.key
        capabilities = self._confinement.pull_rights(request.source)
        request.say('Normal', 'Pulling', f'Pulling image "{key[1]}"')
        names = tuple(ref['name'] for ref in pod['spec'].get('imagePullSecrets') or () if ref.get('name'))
        secrets = PullSecrets(pod['metadata']['namespace'] if names else '', names, partial(self._keyring, pod))
        pull = self._host.images.pull(key[1], secrets, stand_in=not request.is_volume, capabilities=capabilities)
        pull.task.add_done_callback(lambda _: self._wake(request))
        self._under_way[key] = pull
        self._report_at[key] = FIRST_REPORT_S
        return WaitingReason(CONTAINER_CREATING, '', now + FIRST_REPORT_S)

    def _wake(self, request: _ImageRequest) -> None:
        if not request.is_volume:
            self._pulled(request.user)
            return
        for c, _ in containers_of(self._state.pod['spec']):
            if any(m['name'] == request.user[1:] for m in c.get('volumeMounts') or ()):
                self._pulled(c['name'])

    def _follow(self, key: tuple[str, str], pull: ImagePull, now: float, say: Say) -> Image | WaitingReason:
        if not pull.task.done():
            return self._report_progress(key, pull, now, say)
        self.release(key[0])
        waited = pull.ended_s - pull.asked_s
        self.seconds += waited
        for why in pull.progress.unused_logins[:LOGIN_EVENTS_MAX]:
            say('Warning', 'LoginNotUsed', f'Pulling image "{key[1]}": {why}')
        try:
            image = pull.task.result()
        except ImageError as e:
            return self._fail(key, e, now, say)
        if pull.notice:
            say('Warning', 'ImageStandIn', f'This node runs a stand-in for image "{key[1]}": {pull.notice}')
        self._host.metrics.image_pulled(waited, image.size_bytes)
        say('Normal', 'Pulled', _pulled(key[1], pull.ended_s - pull.began_s, waited, image))
        return self._use(key, image)

    def _use(self, key: tuple[str, str], image: Image) -> Image:
        self._failed.pop(key, None)
        self.resolved[key[0]] = image.id
        self._host.images.touch(image.id)
        return image

    def _report_progress(self, key: tuple[str, str], pull: ImagePull, now: float, say: Say) -> WaitingReason:
        took = self._host.env.clock.monotonic() - pull.asked_s
        text = f'Pulling image "{key[1]}": {pull.status()}'
        if took >= self._report_at[key]:
            say('Normal', 'Pulling', text)
            self._report_at[key] *= 2
        return WaitingReason(CONTAINER_CREATING, text, now + self._report_at[key] - took)

    def _fail(
        self, key: tuple[str, str], error: ImageError, now: float, say: Say, *, asked: bool = True
    ) -> WaitingReason:
        """Record a failed pull and start its back-off. asked: the Pulling event has already been emitted."""
        fresh = Backoff(PULL_BASE_S, PULL_CAP_S, self._host.env.rng, jitter=0.0)
        backoff, *_ = self._failed.get(key, (fresh,))
        self._failed[key] = backoff, now + backoff.next(), str(error)
        if not asked:
            say('Normal', 'Pulling', f'Pulling image "{key[1]}"')
        say('Warning', 'Failed', f'Failed to pull image "{key[1]}": {error}')
        say('Warning', 'Failed', 'Error: ErrImagePull')
        return WaitingReason('ErrImagePull', str(error), now + ERR_IMAGE_PULL_S)

    # --- pull secrets

    async def look_for_secrets(self, pod: Obj) -> None:
        """Report missing pull secrets at a pod's start, in the releases that do so."""
        if not self._host.gates.is_enabled(ungated.PULL_SECRET_WARNING_ON_FAILURE):
            await self._report_missing_secrets(pod)

    async def _report_missing_secrets(self, pod: Obj) -> None:
        _, missing = await self._secrets(pod)
        if missing:
            names = ', '.join(missing)
            text = (
                f'Unable to retrieve some image pull secrets ({names}); attempting to pull the image may not succeed.'
            )
            self._host.emit(pod, 'Warning', 'FailedToRetrieveImagePullSecret', text)

    async def _keyring(self, pod: Obj) -> Keyring:
        found, _ = await self._secrets(pod)
        return keyring_of_secrets(found, marked=self._host.gates.is_enabled(OWN_LOGINS))

    async def _secrets(self, pod: Obj) -> tuple[list[Mapping[str, Any]], list[str]]:
        """The existing pull secrets, and the names of the missing ones."""
        found = list[Mapping[str, Any]]()
        missing = list[str]()
        for name in [ref['name'] for ref in pod['spec'].get('imagePullSecrets') or () if ref.get('name')]:
            try:
                secret = await self._host.objects.read(SECRETS, name, pod['metadata']['namespace'])
            except ClientError as e:
                log.info('image pull secret not read', secret=name, err=str(e))
                secret = None
            if secret is None:
                missing.append(name)
            else:
                found.append(secret)
        return found, missing


def _pulled(reference: str, took_s: float, waited_s: float, image: Image) -> str:
    times = f'{format_duration(took_s)} ({format_duration(waited_s)} including waiting)'
    return f'Successfully pulled image "{reference}" in {times}. Image size: {image.size_bytes} bytes.'
