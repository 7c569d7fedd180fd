"""The hub's caches of one member, and the only code that creates, changes or deletes copies."""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from kclient.api import Client
from kclient.errors import AlreadyExists, ApiError, Conflict, NotFound
from kclient.informer import Informer, InformerSet, strip_managed_fields
from kclient.queue import WorkQueue
from kcontrol.federation import copies, namespaces
from kcontrol.federation.model import Ref
from kcontrol.federation.workers import RETRY_CAP_S, Pending, filled, work
from kcore.contracts.federation import HUB_LABEL, IMPORTS
from kcore.meta.gvk import NAMESPACES, Resource
from kcore.meta.objects import Obj, deleting, get_path, name_of, status_of, uid_of
from kcore.tasks import start_essential

WORKERS = 4
CONTAINERS = frozenset({'namespaces', 'customresourcedefinitions.apiextensions.k8s.io'})
"""Resources whose copies are never deleted, because the member's own objects would go with them."""
FOREIGN = 'an object of this name exists that the federation did not create'

Observer = Callable[['Member', Resource, Obj | None, Obj | None], None]
HubNamespace = Callable[[str, str], tuple[Obj | None, bool]]
"""Gives the hub's namespace for a member and a name, and whether a policy places it there as a template."""


class Member:
    def __init__(
        self, name: str, client: Client, hub: str, *, on_copy: Observer, on_object: Observer, namespace: HubNamespace
    ) -> None:
        """Set up the caches of one member cluster.

        `on_copy` is called when a copy or its error has changed, and `on_object` when an object of `watch` has.
        """
        self.name = name
        self.client = client
        self._hub = hub
        self._on_copy = on_copy
        self._on_object = on_object
        self._namespace = namespace
        self.answers = asyncio.Event()
        """Set while the last probe has reached the same cluster that once joined. Writes wait for it."""
        self.errors: dict[Ref, str] = {}
        self._wanted: dict[Ref, Obj | None] = {}
        self._informers = InformerSet(client, transform=strip_managed_fields)
        self._observed: set[Informer] = set()
        self._queue: WorkQueue[Ref] = WorkQueue(client.env, base_s=0.05, cap_s=RETRY_CAP_S)
        self.watch(NAMESPACES).on_change(lambda old, new: self.follow(name_of(new or old or {})))

    async def run(self) -> None:
        await self.answers.wait()
        with contextlib.closing(self._queue):
            async with asyncio.TaskGroup() as group:
                self._informers.start(group)
                for _ in range(WORKERS):
                    start_essential(group, f'writer for {self.name}', work(self._queue, self._reconcile))

    def watch(self, resource: Resource, fields: str = '') -> Informer:
        """The informer of the member's objects of a kind. The watch starts at the first call."""
        return self._observe(self._informers.get(resource, field_selector=fields), self._on_object)

    def labelled(self, resource: Resource) -> Informer:
        """The member's objects of a kind that have the hub's label. The watch starts at the first call."""
        informer = self._informers.get(replace(resource, optional=True), label_selector=f'{HUB_LABEL}={self._hub}')
        return self._observe(informer, self._on_copy)

    def _observe(self, informer: Informer, observer: Observer) -> Informer:
        if informer not in self._observed:
            self._observed.add(informer)
            informer.on_change(partial(observer, self, informer.resource))
        return informer

    def copy(self, ref: Ref) -> Obj | None:
        found = self.labelled(ref.resource).store.get(ref.key)
        return found if found is not None and copies.is_copy(ref, found, self._hub) else None

    def is_current(self, ref: Ref) -> bool:
        live = self.copy(ref)
        wanted = self._wanted.get(ref)
        return live is not None and wanted is not None and copies.is_current(live, wanted)

    def want(self, ref: Ref, obj: Obj | None) -> None:
        """Set the wanted state of an object's copy in this member; None deletes the copy."""
        self._wanted[ref] = obj and copies.marked(ref, obj, self._hub)
        self._queue.add(ref)

    def follow(self, namespace: str) -> None:
        """Queue a namespace whose labels may have changed, in the member or on the hub."""
        self._queue.add(namespaces.ref_of(namespace))

    def leave_alone(self, ref: Ref) -> None:
        self._wanted.pop(ref, None)
        self.errors.pop(ref, None)

    async def _reconcile(self, ref: Ref) -> None:
        await self.answers.wait()
        if ref not in self._wanted:
            if ref.resource == NAMESPACES:
                await self._align(ref.name, needed=False)
            return
        filled(self.labelled(ref.resource))
        live = self.copy(ref)
        wanted = self._wanted[ref]
        if wanted is None:
            if live is None or deleting(live) or ref.resource.qualified in CONTAINERS:
                self.leave_alone(ref)
            else:
                await self.client.delete(
                    ref.resource,
                    ref.name,
                    ref.namespace or None,
                    propagation='Background',
                    uid=uid_of(live),
                    resource_version=live['metadata']['resourceVersion'],
                )
            return
        try:
            imported = copies.IMPORT_KEY in wanted['metadata']['annotations']  # only into namespaces that exist
            error = await self._align(ref.namespace, needed=True) if ref.namespace and not imported else ''
            error = error or await (self._create(ref, wanted) if live is None else self._update(ref, live, wanted))
        except ApiError as e:
            if not isinstance(e, Conflict | AlreadyExists):
                self._report(ref, wanted, e.message)
            raise
        self._report(ref, wanted, error)
        if error:
            self._queue.add_after(ref, RETRY_CAP_S)

    async def _align(self, name: str, *, needed: bool) -> str:
        """Give a namespace that the hub has created the hub's labels. Returns why it must not get copies, if so.

        needed: a copy is about to be written into it.
        """
        ref = namespaces.ref_of(name)
        live = filled(self.watch(NAMESPACES)).get(name)
        source, is_template = self._namespace(self.name, name)
        if source is None:
            if needed:
                raise Pending(str(ref))
            return ''
        wanted = self._wanted.get(ref) or copies.marked(ref, namespaces.portable(source), self._hub)
        follows = ref in self._wanted or not is_template  # a template may be suspended, or have overrides
        if live is None:
            if not needed:
                return ''
            live = await self.client.create(NAMESPACES, wanted)
        elif follows and copies.is_copy(ref, live, self._hub):
            patch = copies.update(live, wanted)
            if patch:
                live = await self.client.patch(NAMESPACES, name, patch)
        return namespaces.weakness(live, wanted)

    def _report(self, ref: Ref, wanted: Obj, error: str) -> None:
        before = self.errors.pop(ref, '')
        if error:
            self.errors[ref] = error
        if error != before:
            self._on_copy(self, ref.resource, None, wanted)

    async def _create(self, ref: Ref, wanted: Obj) -> str:
        try:
            await self.client.create(ref.resource, wanted)
        except AlreadyExists:
            found = await self.client.get(ref.resource, ref.name, ref.namespace or None)
            return '' if copies.is_copy(ref, found, self._hub) else FOREIGN
        except NotFound as e:
            if get_path(e.status, 'details.kind') != 'namespaces':
                return f'it does not serve {ref.resource.kind} in {ref.resource.api_version}'
            raise
        return ''

    async def _update(self, ref: Ref, live: Obj, wanted: Obj) -> str:
        if deleting(live):
            return 'its earlier copy is still being deleted'
        patch = copies.update(live, wanted)
        if patch:
            live = await self.client.patch(ref.resource, ref.name, patch, ref.namespace or None)
        if ref.resource == IMPORTS and not copies.contains(status_of(live), status_of(wanted)):
            await self.client.update(IMPORTS, live | {'status': wanted['status']}, subresource='status')
        return ''
