"""`python -m knode`: one node agent in this process."""

from __future__ import annotations

import sys

from kcore import imports

with imports.quickly():
    from kcore import process
    from knode.agent.main import run
    from knode.node.config import NodeConfig

if __name__ == '__main__':
    sys.exit(process.main('knode', run, NodeConfig.load(prog='knode')))
