# Injected API faults: docs/test/fault-rules.md. No role grants this resource, so only cluster administrators can use it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: faultrules.testing.kubeling.dev
spec:
  group: testing.kubeling.dev
  scope: Cluster
  names: {kind: FaultRule, plural: faultrules}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: State, type: string, jsonPath: '.status.conditions[0].reason'}
        - {name: Matched, type: integer, jsonPath: .status.matched}
        - {name: Injected, type: integer, jsonPath: .status.injected}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Message, type: string, jsonPath: '.status.conditions[0].message', priority: 1}
      schema:
        openAPIV3Schema:
          description: Makes the API server fail or delay requests, or disturb watches, to test its clients.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [match]
              properties:
                match:
                  description: Selects requests. A missing field matches all. All fields but verbs are shell patterns.
                  type: object
                  properties:
                    verbs:
                      type: array
                      maxItems: 8
                      items: {type: string, enum: [get, list, watch, create, update, patch, delete, deletecollection]}
                    resources:
                      description: Such as pods, pods/status or deployments.apps.
                      type: array
                      maxItems: 32
                      items: &pattern {type: string, minLength: 1, maxLength: 253}
                    namespace: *pattern
                    name: {<<: *pattern, description: 'The name in the URL, or of the object of a watch event or a create.'}
                    user: *pattern
                    userAgent: {<<: *pattern, description: Any part of the User-Agent header.}
                status: {type: integer, description: 'The HTTP error to return, from 400 to 599.'}
                applied: {type: boolean, description: Carry the request out before the delay and the error.}
                effective: {type: boolean, description: Match only the writes that change a stored object.}
                conflict: {type: boolean, description: Give the object a new resourceVersion just before a write.}
                revision:
                  description: Answer lists with resourceVersion=0 from this revision, and hold their watches.
                  type: integer
                delay: {type: string, maxLength: 32, description: A duration such as 500ms or 2s.}
                watch:
                  description: >-
                    Act on watch events instead of requests. expire ends the watch with 410 Gone. hold and miss keep
                    events back until the rule ends; then hold delivers them, and miss expires the watch.
                  type: string
                  enum: [drop, duplicate, delay, expire, close, hold, miss]
                probability: {type: number, description: 'The chance of a fault for each match, from 0 to 1. Default 1.'}
                skip: {type: integer, description: The number of matches that pass before the first fault.}
                count: {type: integer, description: The most faults to inject.}
            status:
              type: object
              properties:
                observedGeneration: {type: integer}
                matched: {type: integer, description: Matching requests or events since the spec last changed.}
                injected: {type: integer, description: Faults since the spec last changed.}
                conditions:
                  type: array
                  items: {type: object, x-kubernetes-preserve-unknown-fields: true}
