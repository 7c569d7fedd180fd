"""`python -m kctl.envtest`, which the scripts run that `kctl envtest` of release 0.2.1 has written."""

import runpy

if __name__ == '__main__':
    runpy.run_module('kubeling.cluster.compat.envtest', run_name='__main__')
