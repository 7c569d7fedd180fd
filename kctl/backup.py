"""`python -m kctl.backup`, which a running supervisor of release 0.2.1 starts for a scheduled backup."""

import runpy

if __name__ == '__main__':
    runpy.run_module('kubeling.cluster.archives.backup', run_name='__main__')
