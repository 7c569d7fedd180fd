"""Reinvocation: after a webhook or policy has changed an object, mutating admission runs a second and last time.

All built-in plugins take part in the second pass, so an injected container gets its limits and its token. A webhook or
policy takes part only if it has `reinvocationPolicy: IfNeeded`, and the object has changed since it ran.
Source: apiserver pkg/admission/reinvocation.go, plugin/{webhook,policy}/mutating/reinvocationcontext.go.
"""

from collections.abc import Hashable
from dataclasses import dataclass, field

from kapi.storage.codec import clone
from kcore.meta.objects import Obj


@dataclass(slots=True)
class _Invoked:
    """The webhooks, or the policies, that have run and ask for reinvocation."""

    keys: set[Hashable] = field(default_factory=set)
    outdated: set[Hashable] = field(default_factory=set)
    """Those of `keys` after which the object has changed."""
    output: Obj | None = None
    """The object as their plugin left it in the first pass."""


class Reinvocation:
    """What the mutating webhooks and policies have done to one write. The methods take the name of their plugin."""

    def __init__(self) -> None:
        self.round = 0
        self.is_pending = False
        """Whether a second pass is still to come."""
        self.is_unconverted = False
        """Whether the running plugin has patched the object in this pass."""
        self._invoked: dict[str, _Invoked] = {}

    def begin_second_pass(self) -> None:
        self.round = 1
        self.is_pending = False

    def enter(self, plugin: str, obj: Obj | None) -> None:
        """Note whether other plugins have changed the object since this one last ran."""
        if plugin in self._invoked and self._invoked[plugin].output != obj:
            self.note_change(plugin)

    def is_due(self, plugin: str, key: Hashable) -> bool:
        """Whether a matching webhook or policy runs in this pass."""
        return not self.round or (plugin in self._invoked and key in self._invoked[plugin].outdated)

    def note_change(self, plugin: str) -> None:
        self.is_pending = not self.round
        if plugin in self._invoked:
            self._invoked[plugin].outdated |= self._invoked[plugin].keys

    def note_call(self, plugin: str, key: Hashable, spec: Obj) -> None:
        """Note that a webhook or policy has run. Call this after `note_change`, which its own change does not need."""
        if spec.get('reinvocationPolicy') == 'IfNeeded':
            self._invoked.setdefault(plugin, _Invoked()).keys.add(key)

    def leave(self, plugin: str, obj: Obj | None) -> None:
        if plugin in self._invoked and not self.round:
            self._invoked[plugin].output = obj and clone(obj)
