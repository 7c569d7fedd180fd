"""Runs the bridge by itself: `python -m kubeling.cluster.upstream.bridge`."""

import sys

from kcore import process
from kubeling.cluster.upstream.bridge.server import BridgeConfig, run

if __name__ == '__main__':
    sys.exit(process.main('bridge', run, BridgeConfig.load(prog='bridge')))
