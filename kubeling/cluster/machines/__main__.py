"""`python -m kubeling.cluster.machines`: a machine's coordinator alone, for debugging."""

from kcore import process
from kubeling.cluster.machines.coordinator import CoordinatorConfig, run

if __name__ == '__main__':
    raise SystemExit(process.main('coordinator', run, CoordinatorConfig.load(prog='kubeling.cluster.machines')))
