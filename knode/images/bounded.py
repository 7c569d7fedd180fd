"""Runs a command that builds a `venv:` image, with the container's capabilities and without the agent's settings.

Arguments: the numbers of the capabilities, separated by commas, or `all`; then the command.

The build has the agent's user, files and network, so `readOnlyRootFilesystem` does not apply. An agent that is root
does not build for another `runAsUser`, so an error of pip quotes only files that the container may read.
"""

import os
import sys

from knode.node.linux.host import bound_capabilities


def main() -> None:
    kept, *argv = sys.argv[1:]
    if kept != 'all':
        bound_capabilities([int(number) for number in kept.split(',') if number])
    env = {name: value for name, value in os.environ.items() if not name.startswith(('KUBELING_', 'KNODE_', 'KAPI_'))}
    os.execvpe(argv[0], argv, env)  # noqa: S606 — venv or pip
