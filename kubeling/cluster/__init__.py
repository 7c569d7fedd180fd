"""Clusters of real processes, on one machine and on several. This package is internal.

Where to look, if the names of the folders do not tell:

- How does a Dockerfile become an image? `kubeling/build/plan.py` → `kubeling/build/build.py`; its sandbox:
  `kubeling/build/choice.py`.
- How does a patch of kind become a flag? `compat/kind/kubeadm.py`.
- Which processes does `up` start, with which flags? `settings/components.py`, `plan.py`.
- What happens when a command's terminal closes? `kcore/terminal.py`, `kcore/output.py`; the exceptions:
  `kctl/terminal.py`.
- How does a terminal know what is wrong? `reports/checks.py` → `reports/health.py` → `reports/narration.py`.
- How does a fault of `kctl chaos` reach a process? `kubeling/chaos/injector.py` → `directory/faults.py` →
  `supervisor/member_faults.py` → `kcore/env/faulty.py`; which links it hits: `directory/fault_links.py`.
- Why do a script's servers end with it? `tests/lab/guard.py`.
- What ends a running cluster, and how is it found? `lifecycle/launch.py`, `directory/claims.py`,
  `directory/supervisors.py`.
- Where is the cluster of a project? `directory/projects.py`, `directory/kubeconfigs.py`; `.kubeling`: `signposts.py`.
- How is a stored file checked? `kcore/statefile.py`, `kcore/sqlfile.py`, `knode/images/layers/checksum.py`.
- How does `--in docker` work? `container/lifecycle.py`; its commands: `kctl/verbs/lib/forwarding.py`.
- Which ports and addresses? `settings/layout.py`; the private ones `settings/network.py`.
"""
