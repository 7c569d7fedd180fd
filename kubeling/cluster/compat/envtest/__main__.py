"""`python -m kubeling.cluster.compat.envtest etcd | kube-apiserver FLAGS`: what the scripts of `kctl envtest` run."""

import sys
from importlib import import_module

from kcore import imports
from kubeling.cluster.compat.envtest.suite import end_with_suite

PROGRAMS = {
    'etcd': 'kubeling.cluster.compat.envtest.etcd',
    'kube-apiserver': 'kubeling.cluster.compat.envtest.apiserver',
}
USAGE = "Kubeling's {} for envtest. It takes the flags that envtest passes; see `kctl help from-envtest`."

if __name__ == '__main__':
    name, *arguments = sys.argv[1:] or ['']
    if name not in PROGRAMS or {'-h', '--help'} & {*arguments}:  # envtest asks for help before each start
        print(USAGE.format(name if name in PROGRAMS else ' and '.join(PROGRAMS)))
        sys.exit(0 if name in PROGRAMS else 2)
    end_with_suite()
    with imports.quickly():
        from kubeling.cluster.compat.flags import run

        program = import_module(PROGRAMS[name])
    sys.exit(run(name, program.main, arguments))
