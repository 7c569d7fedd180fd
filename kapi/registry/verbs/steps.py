"""What the registry's verbs share: the parts of the server that a write needs, and the steps that several take."""

from collections.abc import Callable

import orjson

from kapi.admission.chain import AdmissionChain, Attributes, Operation
from kapi.errors import InvalidObject, first_causes
from kapi.registry import metadata
from kapi.registry.catalog import Catalog, key_prefix
from kapi.registry.kind import Kind
from kapi.registry.normal import SchemaConformer, put_back
from kapi.registry.ownership import Ownership
from kapi.registry.strategy import Invalid
from kapi.registry.verbs.reservations import Hooks
from kapi.registry.wording import worded
from kapi.registry.write import WriteContext
from kapi.storage.base import Versioned
from kapi.storage.cache import Cache
from kapi.storage.codec import clone, decode
from kapi.storage.entries import CacheEntry
from kapi.worker import Worker
from kcore.env import Env
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj
from kcore.meta.schema import Node


class Moved(Exception):
    """Raised when the object changed between the decision to remove it and the removal."""


class Writer:
    """The parts of the API server with which a write is carried out."""

    def __init__(
        self,
        cache: Cache,
        env: Env,
        admission: AdmissionChain,
        node_of: Callable[[Resource], Node],
        catalog: Catalog,
        *,
        conform: SchemaConformer,
        worker: Worker,
    ) -> None:
        self.cache = cache
        self.env = env
        self.admission = admission
        self.gates = catalog.gates
        self.worker = worker
        self.ownership = Ownership(env, node_of, catalog, worker)
        self._conform = conform
        self.hooks: dict[str, Hooks] = {}
        """The hooks of each resource that has any, by its qualified name."""
        self.ttl_s: dict[str, int] = {}
        """The time to live of objects, by qualified resource name. Events have one."""

    def key(self, kind: Kind, namespace: str, name: str) -> str:
        prefix = key_prefix(kind.storage or kind.resource)
        return f'{prefix}{namespace}/{name}' if kind.resource.namespaced else prefix + name

    async def decoded(self, kind: Kind, current: Versioned) -> Obj:
        """Decode a stored value into a private, mutable object in the version of `kind`."""
        if kind.conversion is None:
            return decode(current.value, current.rv)
        obj: Obj = orjson.loads((await converted(kind, self.cache.entry_of(current))).raw)
        return obj

    def pruned(self, kind: Kind, obj: Obj) -> Obj:
        """A patched object without unknown fields. A built-in one has lost them when the patch was decoded."""
        if kind.conversion is None:
            return obj
        pruned = self._conform(kind.resource, clone(obj), 'Ignore')[0]
        if kind.conversion.storage_version == kind.resource.api_version:
            return pruned
        return obj | {'metadata': pruned['metadata']}  # the storage version's schema prunes the rest

    async def released(self, kind: Kind, obj: Obj) -> None:
        """Release the claims of an object that has been removed from the store."""
        hooks = self.hooks.get(kind.resource.qualified)
        if hooks:
            await hooks.release(hooks.held(obj), obj)


async def converted(kind: Kind, entry: CacheEntry, *, bypass_cache: bool = True) -> CacheEntry:
    """The entry converted to the version of `kind`. Without `bypass_cache`, an earlier result of a webhook will do."""
    return entry if kind.conversion is None else (await kind.conversion.served([entry], bypass_cache=bypass_cache))[0]


async def mutate(admission: AdmissionChain, attributes: Attributes, obj: Obj, write: WriteContext) -> None:
    """Take `obj` through mutating admission, in place. It keeps its managed fields if a webhook breaks them."""
    entries = obj['metadata'].get('managedFields')
    await admission.mutate(attributes)
    metadata.repair_admitted(obj, entries, write.warnings)


def attributes_of(
    operation: Operation, kind: Kind, namespace: str, write: WriteContext, *, obj: Obj | None, old: Obj | None
) -> Attributes:
    name = (obj or old or {}).get('metadata', {}).get('name', '')
    return Attributes(
        operation,
        kind,
        namespace,
        name,
        obj,
        old,
        write.user,
        subresource=write.subresource,
        dry_run=write.options.dry_run,
        warnings=write.warnings,
        annotations=write.annotations,
        request_options=write.options,
        converted_from=write.asked,
        empties=write.empties,
        load=write.load,
    )


def errors_of_empties(kind: Kind, new: Obj, old: Obj | None, write: WriteContext) -> list[Invalid]:
    """The further errors that a normalised object has with the empty lists and maps of its request.

    Both forms are validated as new objects, because no comparison with the stored one counts these values.
    """
    strategy = kind.strategy
    sent = clone(new)
    put_back(sent, write.empties)
    if old is not None:
        sent = write.rules.shape(kind, sent, old)
    strategy.adapt(sent, old)
    known = set(first_causes(strategy.validate(new, None)))
    return first_causes(error for error in strategy.validate(sent, None) if error not in known)


def complete(hooks: Hooks | None, kind: Kind, new: Obj, old: Obj | None, broken: list[Invalid]) -> None:
    """Let the hooks complete a validated object, or raise InvalidObject. As upstream, their errors come first."""
    if hooks and not (broken and kind.strategy.validate_for_hooks(new, old)):
        hooks.complete(new, old)
    refuse(kind, new, broken)


def refuse(kind: Kind, obj: Obj, broken: list[Invalid]) -> None:
    if broken:
        errors = [worded(error, kind.strategy.gates) for error in broken]
        raise InvalidObject(kind.resource.kind, kind.resource.group, obj['metadata'].get('name', ''), errors)


def unmoved(rv: int) -> Callable[[Versioned], None]:
    def check(now: Versioned) -> None:
        if now.rv != rv:
            raise Moved

    return check
