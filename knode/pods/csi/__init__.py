"""CSI node plugins: their registration (`plugins`), and the volumes that they mount for pods (`volumes`).

A node has a CSINode from its first driver on. It follows these fields of a CSIDriver: `attachRequired`,
`volumeLifecycleModes`, `podInfoOnMount`, `fsGroupPolicy`, `tokenRequests`, `serviceAccountTokenInSecrets`,
`requiresRepublish` and `nodeAllocatableUpdatePeriodSeconds`.

A pod's deletion waits until its volumes are unmounted. After a forced deletion the node goes on trying.
"""
