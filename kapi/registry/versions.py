"""Field management across API versions: each manager's fields are compared and pruned in that manager's version.

Objects are converted for that as upstream converts them, also the partial ones of an apply. So a conversion webhook
sees the same objects, although not as often.
Source: sigs.k8s.io/structured-merge-diff merge/update.go, apimachinery managedfields/internal/versionconverter.go.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from kapi.errors import ConversionFailed
from kapi.registry.alias import to_served, to_stored
from kapi.registry.conversion import Definition
from kapi.registry.kind import Kind
from kapi.schemas.normal import normalise
from kapi.storage.codec import clone
from kcore.features import ungated
from kcore.features.gates import Gates
from kcore.meta import fields
from kcore.meta.fieldsets import describe
from kcore.meta.managers import Owned
from kcore.meta.merging import remove_abandoned
from kcore.meta.objects import Obj
from kcore.meta.schema import Node
from kcore.meta.typed import joined, stored_mismatches

Compare = Callable[[Obj, Obj, Node], fields.Changes]
"""Finds what a write changes, from the old object, the new one, and their schema."""
Run = Callable[..., Awaitable[Any]]
"""Calls a function with some arguments as a step of the request; see `kapi.worker`."""


@dataclass(frozen=True, slots=True)
class Versions:
    """The API versions of a kind, seen from the version of one request. All methods raise ConversionFailed."""

    own: str
    """The apiVersion of the request."""
    schemas: dict[str, Node]
    """The schema of each version, by apiVersion."""
    convert: Callable[[Obj, str], Awaitable[Obj]]
    """Converts an object or a part of one to another apiVersion."""
    compare: Compare
    """The comparison in the other versions."""
    run: Run

    async def of_update(self, live: Obj, new: Obj, names: Iterable[str]) -> dict[str, fields.Changes]:
        """What an update changes in each of the named versions."""
        return await self._changes(await self._in_each(live, names), new)

    async def of_apply(self, merge: fields.Merge) -> tuple[Obj, dict[str, fields.Changes]]:
        """The object without what the applier has abandoned, and its changes in the other managers' versions."""
        before = await self._in_each(merge.live, map(self._version_of, [*merge.earlier, *merge.others]))
        pruned = merge.merged
        for last in merge.earlier:
            try:
                pruned = await self._pruned(pruned, last, merge)
            except ConversionFailed as e:
                raise ConversionFailed(f'failed to prune fields: {e}') from None
        needed = {self._version_of(other) for other in merge.others}
        return pruned, await self._changes({name: live for name, live in before.items() if name in needed}, pruned)

    def _version_of(self, owner: Owned) -> str:
        """A manager's apiVersion. One that the kind does not have is taken to name fields as the request does."""
        name = owner.manager.api_version
        return name if name in self.schemas else self.own

    async def _in_each(self, obj: Obj, names: Iterable[str]) -> dict[str, Obj]:
        return {name: await self.convert(obj, name) for name in sorted(set(names) - {self.own})}

    async def _changes(self, before: dict[str, Obj], new: Obj) -> dict[str, fields.Changes]:
        failure = 'failed to convert new object: '
        return {
            name: await self.run(self.compare, live, await self._in(name, new, failure), self.schemas[name])
            for name, live in before.items()
        }

    async def _pruned(self, merged: Obj, last: Owned, merge: fields.Merge) -> Obj:
        """Remove all that the applier owned `last`, in its version of then. Put back what any manager owns now."""
        name = self._version_of(last)
        schema = self.schemas[name]
        whole = await self._in(name, merged, 'failed to convert merged object to last applied version: ')
        kept = await self._with_owned(whole, await self.run(remove_abandoned, whole, schema, last.fields, []), merge)
        failure = 'failed add back dangling items: failed to convert pruned object to last applied version: '
        kept = await self._in(name, kept, failure)
        owned = await self.run(describe, kept, schema)
        return await self._in(self.own, await self.run(remove_abandoned, whole, schema, last.fields, [owned]), '')

    async def _with_owned(self, whole: Obj, part: Obj, merge: fields.Merge) -> Obj:
        """Add to a `part` of the `whole` object what its managers own, one version after the other.

        The part's own version comes first, so that fewer fields are missing when it is converted.
        """
        # The applier never owns the name and the like, but what it states stays.
        stated: Obj = {'f:metadata': {f'f:{key}': {} for key in merge.config.get('metadata') or ()}}
        owned: dict[str, list[Obj]] = {part['apiVersion']: [], self.own: [stated, merge.mine.fields]}
        for other in merge.others:
            owned.setdefault(self._version_of(other), []).append(other.fields)
        for name, sets in owned.items():
            if sets:
                schema = self.schemas[name]
                failure = 'failed add back owned items: failed to convert'
                whole = await self._in(name, whole, f'{failure} merged object at version {name}: ')
                part = await self._in(name, part, f'{failure} pruned object at version {name}: ')
                part = await self.run(_only_owned, whole, schema, part, sets)
        return part

    async def _in(self, name: str, obj: Obj, failure: str) -> Obj:
        """The object in the version `name`. `failure` is how upstream's message begins if the conversion fails."""
        if obj['apiVersion'] == name:
            return obj
        try:
            return await self.convert(obj, name)
        except ConversionFailed as e:
            raise ConversionFailed(f'{failure}{e}') from None


def _only_owned(whole: Obj, schema: Node, part: Obj, sets: list[Obj]) -> Any:
    return remove_abandoned(whole, schema, describe(whole, schema), [describe(part, schema), *sets])


async def convert_built_in(
    run: Run, kinds: Mapping[str, Kind], schemas: Mapping[str, Node], obj: Obj, api_version: str
) -> Obj:
    """Convert a built-in object. It passes through Go's types, which fill the gaps of a partial one with zeros."""
    source = obj['apiVersion']

    def convert() -> Obj:
        typed = _as_decoded(obj, schemas[source])
        return _as_decoded(to_served(kinds[api_version], to_stored(kinds[source], typed)), schemas[api_version])

    converted: Obj = await run(convert)
    return converted


def _as_decoded(obj: Obj, schema: Node) -> Obj:
    """A copy in normal form. A value that cannot be decoded stays, and is refused with the result of the apply."""
    copy = clone(obj)
    normalise(schema, copy)
    return copy


async def convert_custom(
    definition: Definition, gates: Gates, hub: str, obj: Obj, api_version: str, *, run: Run
) -> Obj:
    """Convert a custom resource by way of the request's version `hub`. Raises ConversionFailed.

    The result is not pruned, so a field that its version lacks is an error.
    """
    if api_version not in definition.schemas:
        raise ConversionFailed(f'request to convert CR to an invalid group/version: {api_version}')
    for name in (hub, api_version):
        if obj.keys() == {'apiVersion', 'kind'}:  # no webhook is asked for an empty object
            obj = obj | {'apiVersion': name}
        elif obj['apiVersion'] != name:
            (obj,) = await definition.convert([obj], name)
    await run(check_types, obj, definition.schemas[api_version].node, gates)
    return obj


def check_types(obj: Obj, schema: Node, gates: Gates) -> None:
    """Raise ConversionFailed if a custom resource has a value that its schema has no place for."""
    errors = stored_mismatches(obj, schema, some_keys=gates.is_enabled(ungated.PARTIAL_KEYS_IN_APPLY))
    if errors:
        raise ConversionFailed(joined(errors))
