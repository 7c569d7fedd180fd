"""Module paths of earlier Kubeling versions that have moved. Importing an old path gives the new module.

The finder is the last on `sys.meta_path`, so it sees only imports that would fail. Type checkers do not follow it.
The holder of pod networks imports `kcore`, so this file must stay quick to import.
"""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

_CONTRACTS = (
    'balancer', 'capabilities', 'causes', 'clusterdns', 'clusterset', 'federation', 'ingress', 'jointoken',
    'localvolumes', 'machines', 'peers', 'revocation', 'simulation', 'tokensecrets', 'users',
)  # fmt: skip
_NETWORK = ('http', 'issuers', 'serving', 'tls', 'trust', 'upgrade')
MOVED = {
    **{f'kcore.meta.{name}': f'kcore.contracts.{name}' for name in _CONTRACTS},
    **{f'kcore.{name}': f'kcore.network.{name}' for name in _NETWORK},
    **{f'kcore.{name}': f'kcore.env.{name}' for name in ('net', 'tlsserver')},
    **{f'kcore.sim.{name}': f'kcore.env.simulated.{name}' for name in ('disk', 'loop', 'net', 'processes')},
}


class Finder:
    def __init__(self, moved: dict[str, str]) -> None:
        """moved: the new path for each old one. An empty new path stands for a folder that has only moved modules."""
        self._moved = moved

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name not in self._moved:
            return None
        from importlib.machinery import ModuleSpec  # noqa: PLC0415

        return ModuleSpec(name, self, is_package=not self._moved[name])  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        """Replace the module by the moved one. An import returns what `sys.modules` holds after this call."""
        new = self._moved[module.__name__]
        if new:
            __import__(new)
            sys.modules[module.__name__] = sys.modules[new]
