"""The protocol by which a client waits until the cluster's components have applied all writes.

1. A client gets PATH. That API server asks all API servers about the store's current revision.
2. Each puts the question into a bookmark on every watch with HEADER, behind the events up to that revision.
3. A component posts to ANSWER_PATH when all its watches are that far and it has no work left, or else what it lacks.
4. The client's request ends when no component lacks anything and no object has changed since the revision.
   Otherwise the question is repeated, so a lost message does no harm.
"""

CAUGHT_UP_PATH = '/kubeling/caught-up'
ANSWER_PATH = f'{CAUGHT_UP_PATH}/answer'
HEADER = 'Kubeling-Component'
"""The name of the component that opens a watch or answers: one of the roles below, then its instance if it has one."""
CATCH_UP_ANNOTATION = 'kubeling.dev/catch-up'
"""The annotation by which a watch bookmark asks a component to catch up. Its value is `SERIAL/REVISION`."""

CONTROLLERS = 'controllers'
SCHEDULER = 'scheduler'
MANAGER = 'manager'
INGRESS = 'ingress'
NODE_COMPONENT = 'node'
SIMULATOR = 'simulator'

TIMEOUT_S = 60.0
"""How long a client waits by default for the components to catch up."""
REPEAT_S = 0.5
"""The interval at which an API server repeats a catch-up question."""
LAGS_MAX = 8
"""The most lagging parts that one answer names."""


def component(role: str, instance: str | int) -> str:
    """The name of one of several components with the same role."""
    return f'{role}/{instance}'
