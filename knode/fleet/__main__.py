"""`python -m knode.fleet`: one node simulator."""

import sys

from kcore import process
from knode.fleet.config import FleetConfig
from knode.fleet.simulator import run

if __name__ == '__main__':
    sys.exit(process.main('simulator', run, FleetConfig.load(prog='knode.fleet')))
