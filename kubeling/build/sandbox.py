"""The sandbox of a build. The rest of the builder uses it without knowing its kind."""

import sys
from dataclasses import dataclass

from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode
from kubeling.build.errors import BuildError
from kubeling.build.forms import LayerForm
from kubeling.build.hints import WITH_RANGE, Advice
from kubeling.build.runners import Runner


@dataclass(frozen=True, slots=True)
class BuildSandbox:
    """The means with which a build writes files and runs commands."""

    ids: UserIdMode
    """The user ids of the build's child processes."""
    form: LayerForm
    runner: Runner

    @property
    def advice(self) -> Advice:
        """The advice for steps that fail because of these user ids."""
        return WITH_RANGE if self.ids is UserIdMode.RANGE else {}


def available_ids() -> UserIdMode:
    """The best kind of user ids that this machine gives a build. Raises BuildError."""
    if sys.platform != 'linux':
        raise BuildError('building images needs Linux')
    return userns.best_user_id_mode() or UserIdMode.TRACED
