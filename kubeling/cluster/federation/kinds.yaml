# Schemas and table columns by kind. The policies follow Karmada's; exports and imports follow KEP-1645.
shared:
  - &text {type: string}
  - &texts {type: array, items: *text}
  - &map {type: object, additionalProperties: *text}
  - &flag {type: boolean}
  - &count {type: integer, minimum: 0}
  - &open {type: object, x-kubernetes-preserve-unknown-fields: true}
  - &operator {type: string, enum: [add, remove, replace]}
  - &effect {type: string, enum: [NoSchedule, NoExecute]}
  - &labels
    type: object
    properties:
      matchLabels: *map
      matchExpressions:
        type: array
        items:
          type: object
          required: [key, operator]
          properties: {key: *text, operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}, values: *texts}
  - &affinity
    type: object
    description: Members that meet all of the given fields.
    properties: &affinityFields {clusterNames: *texts, exclude: *texts, labelSelector: *labels}
  - &selectors
    type: array
    description: Objects of the hub, by name, by labels, or all of a kind.
    minItems: 1
    items:
      type: object
      required: [apiVersion, kind]
      properties: {apiVersion: *text, kind: *text, namespace: *text, name: *text, labelSelector: *labels}
  - &words
    type: array
    items:
      type: object
      required: [containerName, operator]
      properties: {containerName: *text, operator: {type: string, enum: [add, remove]}, value: *texts}
  - &entries
    type: array
    items: {type: object, required: [operator, value], properties: {operator: *operator, value: *map}}
  - &shares
    type: array
    items: {type: object, required: [name], properties: {name: *text, replicas: *count}}
  - &validity
    Valid: .status.conditions[?(@.type=="Valid")].status
    Message: .status.conditions[?(@.type=="Valid")].message

MemberCluster:
  description: A cluster that `kctl federation join` has added.
  short: member
  columns:
    Ready: .status.conditions[?(@.type=="Ready")].status
    Reason: .status.conditions[?(@.type=="Ready")].reason
  spec:
    required: [id, apiEndpoints]
    properties:
      id: {type: string, description: The uid of its namespace kube-system.}
      apiEndpoints: {type: array, minItems: 1, items: {type: string, pattern: '^https?://[^/\s]'}}
      tlsServerName: *text
      proxyURL: *text
      insecureSkipTLSVerification: *flag
      taints:
        type: array
        items: {type: object, required: [key, effect], properties: {key: *text, value: *text, effect: *effect}}

PropagationPolicy: &propagation
  description: Makes objects of the hub templates, and chooses the members that get copies.
  short: pp
  columns: *validity
  spec:
    required: [resourceSelectors]
    properties:
      resourceSelectors: *selectors
      priority: {type: integer, description: The policy with the highest priority places an object.}
      propagateDeps: {type: boolean, description: 'Also send the ConfigMaps, Secrets, claims and account of the pods.'}
      preserveResourcesOnDeletion: {type: boolean, description: Keep the copies when the template is deleted.}
      dependentOverrides: {<<: *texts, description: Override policies that have to exist first.}
      conflictResolution: {type: string, enum: [Abort], description: A member's own object is never overwritten.}
      preemption: {type: string, enum: [Always]}
      suspension:
        type: object
        properties:
          dispatching: *flag
          dispatchingOnClusters: {type: object, properties: {clusterNames: *texts}}
      placement:
        type: object
        x-kubernetes-validations:
          - rule: '!(has(self.clusterAffinity) && has(self.clusterAffinities))'
            message: set either clusterAffinity or clusterAffinities
        properties:
          clusterAffinity: *affinity
          clusterAffinities:
            type: array
            description: The first group with enough available members is used.
            items: {type: object, properties: {<<: *affinityFields, affinityName: *text}}
          clusterTolerations:
            type: array
            items:
              type: object
              properties:
                key: *text
                operator: {type: string, enum: [Exists, Equal]}
                value: *text
                effect: *effect
                tolerationSeconds: *count
          spreadConstraints:
            type: array
            maxItems: 1
            items:
              type: object
              properties:
                spreadByField: {type: string, enum: [cluster]}
                minGroups: *count
                maxGroups: {type: integer, minimum: 1}
          replicaScheduling:
            type: object
            description: Without it, each member runs all replicas.
            properties:
              replicaSchedulingType: {type: string, enum: [Duplicated, Divided], default: Divided}
              replicaDivisionPreference: {type: string, enum: [Weighted, Aggregated]}
              weightPreference:
                type: object
                properties:
                  dynamicWeight: {type: string, enum: [AvailableReplicas]}
                  staticWeightList:
                    type: array
                    items:
                      type: object
                      required: [targetCluster, weight]
                      properties: {targetCluster: *affinity, weight: {type: integer, minimum: 1}}
ClusterPropagationPolicy: {<<: *propagation, short: cpp}

OverridePolicy: &override
  description: Changes the copies that some members get.
  short: op
  columns: *validity
  spec:
    required: [overrideRules]
    properties:
      resourceSelectors: *selectors
      overrideRules:
        type: array
        items:
          type: object
          required: [overriders]
          properties:
            targetCluster: *affinity
            overriders:
              type: object
              properties:
                imageOverrider:
                  type: array
                  items:
                    type: object
                    required: [component, operator]
                    properties:
                      predicate: {type: object, required: [path], properties: {path: *text}}
                      component: {type: string, enum: [Registry, Repository, Tag]}
                      operator: *operator
                      value: *text
                commandOverrider: *words
                argsOverrider: *words
                labelsOverrider: *entries
                annotationsOverrider: *entries
                plaintext:
                  type: array
                  items:
                    type: object
                    required: [path, operator]
                    properties:
                      path: {type: string, pattern: ^/}
                      operator: *operator
                      value: {x-kubernetes-preserve-unknown-fields: true}
ClusterOverridePolicy: {<<: *override, short: cop}

ResourceBinding:
  description: Where a template is placed, and the status of each copy. The hub writes it.
  short: rb
  columns:
    Scheduled: .status.conditions[?(@.type=="Scheduled")].status
    FullyApplied: .status.conditions[?(@.type=="FullyApplied")].status
    Message: .status.conditions[?(@.type=="Scheduled")].message
  spec:
    required: [key, resource]
    properties:
      key: {type: string, pattern: '^[^/]+/[^/]*/[^/]+$', description: The template as RESOURCE/NAMESPACE/NAME.}
      resource: *map
      policy: *text
      replicas: *count
      inputs: {type: string, description: A hash of the inputs of the division. Remove it to divide again.}
      clusters: *shares
      evicting: {<<: *shares, description: Shares that have moved and run until their replacements are healthy.}
      evictAt: {type: string, format: date-time}
      dependencies: *texts
      preserveResourcesOnDeletion: *flag
      requiredIn: {<<: *shares, description: Members in which other templates refer to this one.}

ServiceExport:
  description: Offers the Service of the same name to all members.
  short: svcex
  columns:
    Ready: .status.conditions[?(@.type=="Ready")].status
    Message: .status.conditions[?(@.type=="Ready")].message
  spec:
    properties:
      exportedLabels: {<<: *map, description: Labels for the ServiceImports.}
      exportedAnnotations: {<<: *map, description: Annotations for the ServiceImports.}

ServiceImport:
  description: A Service that members export. The hub writes it.
  short: svcim
  columns: {Type: .spec.type, IP: '.spec.ips[0]'}
  spec:
    required: [type, ports]
    properties:
      type: {type: string, enum: [ClusterSetIP, Headless]}
      ips: *texts
      sessionAffinity: *text
      sessionAffinityConfig: *open
      ports:
        type: array
        items:
          type: object
          required: [port]
          properties: {name: *text, protocol: *text, appProtocol: *text, port: *count}
