# The standard channel of Gateway API: its kinds, served versions, fields and defaults, which the Kubernetes authors
# define in kubernetes-sigs/gateway-api, config/crd/standard. Descriptions, CEL rules and the schemas of statuses are left
# out; the controller reports contradictory objects in their status.
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: gatewayclasses.gateway.networking.k8s.io
    annotations: &release
      api-approved.kubernetes.io: 'unapproved, built into Kubeling'
      gateway.networking.k8s.io/bundle-version: v1.6.1
      gateway.networking.k8s.io/channel: standard
  spec:
    group: gateway.networking.k8s.io
    scope: Cluster
    names: {kind: GatewayClass, plural: gatewayclasses, shortNames: [gc], categories: [gateway-api]}
    versions:
    - &class
      name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
      - {name: Controller, type: string, jsonPath: '.spec.controllerName'}
      - &accepted {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
      - &age {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [controllerName]
              properties:
                controllerName: &name {type: string, minLength: 1, maxLength: 253}
                description: {type: string, maxLength: 64}
                parametersRef: &open {type: object, x-kubernetes-preserve-unknown-fields: true}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              default:
                conditions:
                - {type: Accepted, status: Unknown, reason: Pending, message: Waiting for controller,
                   lastTransitionTime: '1970-01-01T00:00:00Z'}
    - {<<: *class, name: v1beta1, storage: false}

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: gateways.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: Gateway, plural: gateways, shortNames: [gtw], categories: [gateway-api]}
    versions:
    - &gateway
      name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
      - {name: Class, type: string, jsonPath: '.spec.gatewayClassName'}
      - {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
      - &programmed {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}
      - *age
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [gatewayClassName, listeners]
              properties:
                gatewayClassName: *name
                addresses:
                  type: array
                  maxItems: 16
                  items: {type: object, properties: {type: {type: string, default: IPAddress}, value: {type: string}}}
                infrastructure:
                  type: object
                  properties:
                    labels: &map {type: object, additionalProperties: {type: string}}
                    annotations: *map
                    parametersRef: *open
                listeners: &listeners
                  type: array
                  minItems: 1
                  maxItems: 64
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name, port, protocol]
                    properties:
                      name: *name
                      protocol: *name
                      port: &port {type: integer, minimum: 1, maximum: 65535}
                      hostname: &host {type: string, maxLength: 253, pattern: '^(\*\.)?[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'}
                      tls:
                        type: object
                        properties:
                          mode: {type: string, enum: [Terminate, Passthrough], default: Terminate}
                          options: *map
                          certificateRefs:
                            type: array
                            maxItems: 64
                            items: &secret
                              type: object
                              required: [name]
                              properties:
                                group: {type: string, default: ''}
                                kind: {type: string, default: Secret}
                                name: *name
                                namespace: *name
                      allowedRoutes:
                        type: object
                        default: {namespaces: {from: Same}}
                        properties:
                          kinds:
                            type: array
                            maxItems: 8
                            items:
                              type: object
                              required: [kind]
                              properties: {group: {type: string, default: gateway.networking.k8s.io}, kind: *name}
                          namespaces:
                            type: object
                            default: {from: Same}
                            properties:
                              from: {type: string, enum: [All, Selector, Same], default: Same}
                              selector: &selector
                                type: object
                                properties:
                                  matchLabels: *map
                                  matchExpressions:
                                    type: array
                                    items:
                                      type: object
                                      required: [key, operator]
                                      properties: {key: *name, operator: *name, values: {type: array, items: {type: string}}}
                allowedListeners:
                  type: object
                  properties:
                    namespaces:
                      type: object
                      default: {from: None}
                      properties:
                        from: {type: string, enum: [All, Selector, Same, None], default: None}
                        selector: *selector
                tls:
                  type: object
                  properties:
                    backend: {type: object, properties: {clientCertificateRef: *secret}}
                    frontend:
                      type: object
                      required: [default]
                      properties:
                        default: &clients
                          type: object
                          properties:
                            validation:
                              type: object
                              required: [caCertificateRefs]
                              properties:
                                mode: {type: string, enum: [AllowValidOnly, AllowInsecureFallback], default: AllowValidOnly}
                                caCertificateRefs:
                                  type: array
                                  minItems: 1
                                  maxItems: 16
                                  items:
                                    type: object
                                    required: [group, kind, name]
                                    properties: {group: {type: string}, kind: *name, name: *name, namespace: *name}
                        perPort:
                          type: array
                          maxItems: 64
                          x-kubernetes-list-type: map
                          x-kubernetes-list-map-keys: [port]
                          items: {type: object, required: [port, tls], properties: {port: *port, tls: *clients}}
            status: &pending
              type: object
              x-kubernetes-preserve-unknown-fields: true
              default:
                conditions:
                - {type: Accepted, status: Unknown, reason: Pending, message: Waiting for controller,
                   lastTransitionTime: '1970-01-01T00:00:00Z'}
                - {type: Programmed, status: Unknown, reason: Pending, message: Waiting for controller,
                   lastTransitionTime: '1970-01-01T00:00:00Z'}
    - {<<: *gateway, name: v1beta1, storage: false}

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: listenersets.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: ListenerSet, shortNames: [lset], plural: listenersets, categories: [gateway-api]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: [*accepted, *programmed, *age]
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: *pending
            spec:
              type: object
              required: [listeners, parentRef]
              properties:
                listeners: *listeners
                parentRef:
                  type: object
                  required: [name]
                  properties:
                    group: {type: string, default: gateway.networking.k8s.io}
                    kind: {type: string, default: Gateway}
                    name: *name
                    namespace: *name

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: httproutes.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: HTTPRoute, plural: httproutes, categories: [gateway-api]}
    versions:
    - &http
      name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
      - {name: Hostnames, type: string, jsonPath: '.spec.hostnames'}
      - *age
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: *open
            spec:
              type: object
              properties:
                parentRefs: &parents
                  type: array
                  maxItems: 32
                  items:
                    type: object
                    required: [name]
                    properties:
                      group: {type: string, default: gateway.networking.k8s.io}
                      kind: {type: string, default: Gateway}
                      name: *name
                      namespace: *name
                      sectionName: *name
                      port: *port
                hostnames: &hosts
                  type: array
                  maxItems: 16
                  items: *host
                rules:
                  type: array
                  maxItems: 16
                  default: [{matches: &all [{path: {type: PathPrefix, value: /}}]}]
                  items:
                    type: object
                    properties:
                      name: *name
                      matches:
                        type: array
                        maxItems: 64
                        default: *all
                        items:
                          type: object
                          properties:
                            headers: &comparisons
                              type: array
                              maxItems: 16
                              items:
                                type: object
                                required: [name, value]
                                properties:
                                  type: {type: string, enum: [Exact, RegularExpression], default: Exact}
                                  name: *name
                                  value: &text {type: string, maxLength: 4096}
                            path:
                              type: object
                              default: {type: PathPrefix, value: /}
                              properties:
                                type: {type: string, enum: [Exact, PathPrefix, RegularExpression], default: PathPrefix}
                                value: {type: string, maxLength: 1024, default: /}
                            queryParams: *comparisons
                            method: {type: string, enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH]}
                      filters: &filters
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          required: [type]
                          properties:
                            type:
                              type: string
                              enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror,
                                     RequestRedirect, URLRewrite, CORS, ExtensionRef]
                            requestHeaderModifier: &modifier
                              type: object
                              properties:
                                set: &headers
                                  type: array
                                  maxItems: 16
                                  items: {type: object, required: [name, value], properties: {name: *name, value: *text}}
                                add: *headers
                                remove: &names {type: array, maxItems: 64, items: *name}
                            responseHeaderModifier: *modifier
                            requestMirror: &mirror
                              type: object
                              required: [backendRef]
                              properties:
                                backendRef:
                                  type: object
                                  required: [name]
                                  properties: &backend
                                    group: {type: string, default: ''}
                                    kind: {type: string, default: Service}
                                    name: *name
                                    namespace: *name
                                    port: *port
                                percent: {type: integer, minimum: 0, maximum: 100}
                                fraction:
                                  type: object
                                  required: [numerator]
                                  properties:
                                    numerator: {type: integer, minimum: 0}
                                    denominator: {type: integer, minimum: 1, default: 100}
                            urlRewrite:
                              type: object
                              properties:
                                hostname: *host
                                path: &path
                                  type: object
                                  required: [type]
                                  properties:
                                    type: {type: string, enum: [ReplaceFullPath, ReplacePrefixMatch]}
                                    replaceFullPath: *text
                                    replacePrefixMatch: *text
                            requestRedirect:
                              type: object
                              properties:
                                scheme: {type: string, enum: [http, https]}
                                hostname: *host
                                port: *port
                                path: *path
                                statusCode: {type: integer, enum: [301, 302, 303, 307, 308], default: 302}
                            cors:
                              type: object
                              properties:
                                allowOrigins: *names
                                allowMethods: *names
                                allowHeaders: *names
                                exposeHeaders: *names
                                allowCredentials: {type: boolean}
                                maxAge: {type: integer, minimum: 1, default: 5}
                            extensionRef: *open
                      backendRefs:
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          required: [name]
                          properties:
                            <<: *backend
                            weight: &weight {type: integer, minimum: 0, maximum: 1000000, default: 1}
                            filters: *filters
                      timeouts:
                        type: object
                        properties:
                          request: &duration {type: string, pattern: '^([0-9]{1,5}(h|m|s|ms)){1,4}$'}
                          backendRequest: *duration
    - {<<: *http, name: v1beta1, storage: false}

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: grpcroutes.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: GRPCRoute, plural: grpcroutes, categories: [gateway-api]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
      - {name: Hostnames, type: string, jsonPath: '.spec.hostnames'}
      - *age
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: *open
            spec:
              type: object
              properties:
                parentRefs: *parents
                hostnames: *hosts
                rules:
                  type: array
                  maxItems: 16
                  items:
                    type: object
                    properties:
                      name: *name
                      matches:
                        type: array
                        maxItems: 64
                        items:
                          type: object
                          properties:
                            headers: *comparisons
                            method:
                              type: object
                              properties:
                                type: {type: string, enum: [Exact, RegularExpression], default: Exact}
                                service: *text
                                method: *text
                      filters: &grpc-filters
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          required: [type]
                          properties:
                            type:
                              type: string
                              enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror, ExtensionRef]
                            requestHeaderModifier: *modifier
                            responseHeaderModifier: *modifier
                            requestMirror: *mirror
                            extensionRef: *open
                      backendRefs:
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          required: [name]
                          properties:
                            <<: *backend
                            weight: *weight
                            filters: *grpc-filters

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: referencegrants.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: ReferenceGrant, plural: referencegrants, shortNames: [refgrant], categories: [gateway-api]}
    versions:
    - &grant
      name: v1beta1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [from, to]
              properties:
                from:
                  type: array
                  minItems: 1
                  maxItems: 16
                  items:
                    type: object
                    required: [group, kind, namespace]
                    properties: {group: &word {type: string, maxLength: 253}, kind: *word, namespace: *word}
                to:
                  type: array
                  minItems: 1
                  maxItems: 16
                  items: {type: object, required: [group, kind], properties: {group: *word, kind: *word, name: *word}}
    - {<<: *grant, name: v1, storage: false}

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: tcproutes.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: TCPRoute, plural: tcproutes, categories: [gateway-api]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: [*age]
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: *open
            spec: &stream
              type: object
              required: [rules]
              properties:
                parentRefs: *parents
                rules: &stream-rules
                  type: array
                  minItems: 1
                  maxItems: 1
                  items:
                    type: object
                    required: [backendRefs]
                    properties:
                      name: *name
                      backendRefs:
                        type: array
                        minItems: 1
                        maxItems: 16
                        items: {type: object, required: [name], properties: {<<: *backend, weight: *weight}}

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: udproutes.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: UDPRoute, plural: udproutes, categories: [gateway-api]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: [*age]
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: *open
            spec: *stream

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: tlsroutes.gateway.networking.k8s.io
    annotations: *release
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: TLSRoute, plural: tlsroutes, categories: [gateway-api]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: [*age]
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: *open
            spec:
              type: object
              required: [hostnames, rules]
              properties:
                hostnames: {type: array, minItems: 1, maxItems: 1024, items: *host}
                parentRefs: *parents
                rules: *stream-rules

- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata:
    name: backendtlspolicies.gateway.networking.k8s.io
    annotations: *release
    labels: {gateway.networking.k8s.io/policy: Direct}
  spec:
    group: gateway.networking.k8s.io
    scope: Namespaced
    names: {kind: BackendTLSPolicy, shortNames: [btlspolicy], plural: backendtlspolicies, categories: [gateway-api]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: [*age]
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: *open
            spec:
              type: object
              required: [targetRefs, validation]
              properties:
                options: *map
                targetRefs:
                  type: array
                  minItems: 1
                  maxItems: 16
                  items:
                    type: object
                    required: [group, kind, name]
                    properties: {group: *word, kind: *name, name: *name, sectionName: *name}
                validation:
                  type: object
                  required: [hostname]
                  properties:
                    hostname: *host
                    wellKnownCACertificates: *name
                    caCertificateRefs:
                      type: array
                      maxItems: 8
                      items: {type: object, required: [group, kind, name], properties: {group: *word, kind: *name, name: *name}}
                    subjectAltNames:
                      type: array
                      maxItems: 5
                      items:
                        type: object
                        required: [type]
                        properties: {type: {type: string, enum: [Hostname, URI]}, hostname: *host, uri: *name}

- apiVersion: gateway.networking.k8s.io/v1
  kind: GatewayClass
  metadata: {name: kubeling}
  spec: {controllerName: kubeling.dev/ingress}
