"""`python -m kubeling.build.registry`: the cluster's registry alone."""

from kcore import process
from kubeling.build.registry.server import RegistryConfig, run

if __name__ == '__main__':
    raise SystemExit(process.main('registry', run, RegistryConfig.load(prog='kubeling.build.registry')))
