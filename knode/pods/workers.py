"""The workers of this node's pods, by uid, and what other parts of the agent ask them."""

import asyncio

from knode.pods.state import PodState
from knode.pods.static.manifest import is_static
from knode.pods.worker import PodWorker


class Workers(dict[str, PodWorker]):
    """The workers of this node's pods, by uid."""

    def __init__(self, **workers: PodWorker) -> None:
        super().__init__(workers)
        self.adopted = asyncio.Event()
        """Set once each pod of the previous agent has a worker."""

    def states(self) -> list[PodState]:
        return [worker.state for worker in self.values()]

    def is_static(self, uid: str) -> bool:
        return is_static(self[uid].state.pod)

    def find(self, namespace: str, name: str) -> PodWorker | None:
        """Find a pod's worker by name. Of two pods with one name, it prefers the one that is still in the API."""
        found = [w for w in self.values() if w.state.key == f'{namespace}/{name}']
        return next((w for w in found if not w.state.removed), found[0] if found else None)

    def images_in_use(self) -> set[str]:
        """Ids of the images that all containers run or mount, also those that have ended."""
        facts = (r.facts for s in self.states() for attempts in s.records().values() for r in attempts)
        return {image for f in facts for image in (f.image_id, *f.volume_images)}

    def wake_those_with_claims(self) -> None:
        """Let the pods that have devices report their health again."""
        for worker in self.values():
            if worker.state.checkpoint.claims:
                worker.wake()
