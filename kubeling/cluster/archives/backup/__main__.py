"""A scheduled backup, as the supervisor starts it. Its arguments are `DATA_DIR SUPERVISOR_PID LAST_ATTEMPT`."""

import signal
import sys
from pathlib import Path

from kcore import imports

with imports.quickly():
    from kcore import log
    from kcore.env import Env
    from kubeling.cluster.archives.backup import rounds
    from kubeling.cluster.forks import die_with_parent
    from kubeling.cluster.settings.layout import Layout

if __name__ == '__main__':
    data, supervisor, attempted = sys.argv[1:]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # also ends the operator's command
    die_with_parent(int(supervisor))
    log.setup('backup')
    env = Env.real()
    layout = Layout.load(Path(data), env)
    if layout:
        rounds.run(layout, env, attempted)
