"""What the supervisor prepares for its forks: modules and parsed settings.

Running inherited code changes its reference counts, so the kernel copies its pages. A fork that parsed its own flags
and imported its own event loop would take 4 MB more.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import io
import mimetypes
from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kcore import imports, process
from kubeling.cluster.settings.components import ENTRY_POINTS, Component
from kubeling.cluster.settings.model import PRIVATE

if TYPE_CHECKING:
    from kcore.settings import Config

LIBRARIES = (
    'aiohttp.web',
    'kcore.settings',
    'kcore.env.acceptor',
    'kcore.env.loop',
    'kcore.metrics',
    'kubeling.cluster.supervisor.member_faults',
)
"""Libraries that several roles use, also if no role is imported before the first fork."""
ROLE_MODULES = {'api': 'kapi.storage.kstore'}
"""For a role, a module that each of its forks would otherwise import for itself."""
PRIVATE_NODES = ('knode.runtime.node_root', 'knode.pods.csi.volumes')
"""The modules that each private node would otherwise import for itself."""


def shared(components: Sequence[Component]) -> list[Component]:
    """The components to import before forking. A single store member or API server imports its own modules later."""
    count = Counter(c.role for c in components)
    return [c for c in components if c.role not in ('store', 'api') or count[c.role] > 1]


class PreloadedComponents:
    def __init__(self) -> None:
        self._entries: dict[Component, tuple[process.Run[Config], Config]] = {}

    def load(self, components: Sequence[Component]) -> None:
        """Import and parse in the supervisor.

        A fork with bad settings parses them again, and logs the mistake itself.
        """
        mimetypes.knownfiles.clear()  # aiohttp would read these tables, and no component serves files by their suffix
        with imports.quickly():
            for name in LIBRARIES:
                importlib.import_module(name)
            for role in ROLE_MODULES.keys() & {c.role for c in components}:
                importlib.import_module(ROLE_MODULES[role])
            if any('--pod-network' in c.flags and c.flag('pod-network') == PRIVATE for c in components):
                for name in PRIVATE_NODES:
                    importlib.import_module(name)
        for component in components:
            with contextlib.suppress(SystemExit), contextlib.redirect_stderr(io.StringIO()):
                self._entries[component] = self.entry(component)
        gc.freeze()  # keeps the collector from copying what all children share

    def settings(self) -> list[Config]:
        """The settings of the loaded components, without those that have a mistake."""
        return [config for _, config in self._entries.values()]

    def entry(self, component: Component) -> tuple[process.Run[Config], Config]:
        """The component's main function and settings. Raises SystemExit."""
        if component in self._entries:
            return self._entries[component]
        run, config = ENTRY_POINTS[component.role].load()
        return run, config.load(list(component.flags), prog=component.name)
