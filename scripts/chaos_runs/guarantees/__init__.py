"""The checks of the cluster's guarantees in `scripts/chaos --cluster`, and the faults of single processes.

Each fault of `faults.py` gets a round (`rounds.py`), in which all of these work and are then judged:

    operations.py   the API's writes, deletions, lists and watches, against the store's own record
    managers.py     one acting manager, from the audit log and the stored Leases
    journal.py      one pod for an ordinal and one run of a `Never` container, as the containers of `pods.py` witness
    volumes.py      when a volume's data is deleted, from a file in each volume

No verdict depends on how long a step took, so a slow machine causes no false alarm. A wait that never ends stops the
run with a LabError.
"""
