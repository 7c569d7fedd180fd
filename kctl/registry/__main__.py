"""`python -m kctl.registry`: the cluster's registry alone."""

from kcore import process
from kctl.registry.server import RegistryConfig, run

if __name__ == '__main__':
    raise SystemExit(process.main('registry', run, RegistryConfig.load(prog='kctl.registry')))
