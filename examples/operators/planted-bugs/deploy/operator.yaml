apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Database, plural: databases}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            metadata:
              type: object
              properties:
                name: {type: string, maxLength: 63}  # the names of its children are longer, and must still be valid
            spec:
              type: object
              required: [connections]
              properties:
                connections: {type: integer, minimum: 1}
            status:
              type: object
              properties:
                phase: {type: string}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: database-operator, namespace: default}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: database-operator, namespace: default}
rules:
  - apiGroups: [example.com]
    resources: [databases, databases/status]
    verbs: [get, list, watch, patch]
  - apiGroups: ['']
    resources: [configmaps, secrets, persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: database-operator, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: database-operator}
subjects: [{kind: ServiceAccount, name: database-operator, namespace: default}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: database-operator, namespace: default}
spec:
  selector: {matchLabels: {app: database-operator}}
  template:
    metadata: {labels: {app: database-operator}}
    spec:
      serviceAccountName: database-operator
      containers: [{name: manager, image: database-operator}]
