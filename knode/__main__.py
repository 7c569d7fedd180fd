"""`python -m knode`: one node agent in this process."""

import sys

from kcore import imports

with imports.quickly():
    from kcore import process
    from knode.node.config import NodeConfig

    if sys.platform == 'linux':
        from knode.agent.main import run
    else:
        from knode.agent.simulated import run

if __name__ == '__main__':
    sys.exit(process.main('knode', run, NodeConfig.load(prog='knode')))
