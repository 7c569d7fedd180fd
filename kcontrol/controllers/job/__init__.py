"""Job: run pods until enough of them have succeeded.

Irreversible: a pod is created or deleted after a read or a conditional write of the Job. It has lost its finalizer by
then, so only its uid must match. The finalizer is removed once the Job's status has the pod, or a read finds no Job. A
Job is deleted for its age only under a plausible clock.
"""
