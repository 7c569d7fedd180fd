# The built-in provisioner of directories: docs/run/storage.md.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations:
    storageclass.kubernetes.io/is-default-class: 'true'
    # In an older cluster, claims without a class bind to hand-made volumes.
    kubeling.dev/default-in-new-clusters-only: 'true'
provisioner: local.kubeling.dev
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
allowVolumeExpansion: true
---
# Makes schedulers read the provisioner's CSIStorageCapacity objects.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: local.kubeling.dev}
spec: {attachRequired: false, storageCapacity: true}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: localvolumes.storage.kubeling.dev}
spec:
  group: storage.kubeling.dev
  scope: Cluster
  names: {kind: LocalVolume, plural: localvolumes}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      selectableFields: [{jsonPath: .spec.nodeName}]
      additionalPrinterColumns:
        - {name: Owner, type: string, jsonPath: .spec.owner}
        - {name: Phase, type: string, jsonPath: .status.phase}
        - {name: Node, type: string, jsonPath: .spec.nodeName}
        - {name: Path, type: string, jsonPath: .status.path}
      schema:
        openAPIV3Schema:
          description: A directory of the built-in provisioner. Deleting this object does not delete the data.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [store, nodeName]
              properties:
                store: {type: string, description: Id of the volume store.}
                nodeName: {type: string, description: The node that does the work.}
                owner: {type: string, description: Namespace and name of the claim or snapshot that it was made for.}
                size: {type: integer, minimum: 0, default: 0, description: Capacity in bytes.}
                snapshot: {type: boolean, description: It holds a snapshot.}
                source: {type: string, pattern: '^[a-z0-9][-a-z0-9.]*$', description: The LocalVolume to copy.}
                new: {type: boolean, description: The directory is to be created. Otherwise it must exist.}
                deleted: {type: boolean, description: The data are to be deleted.}
                recycle: {type: string, pattern: '^/', description: A directory to empty once. No volume is made.}
            status:
              type: object
              properties:
                phase: {type: string, enum: [Ready, Deleted]}
                error: {type: string, description: Why the last operation failed. The node retries it.}
                path: {type: string, description: Where the data are on the node.}
                size: {type: integer, description: The capacity in effect.}
                used: {type: integer, description: Bytes on disk.}
                enforced: {type: boolean, description: A project quota enforces the capacity.}
                torn: {type: boolean, description: The source changed during the copy.}
