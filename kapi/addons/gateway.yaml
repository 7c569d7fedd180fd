# The standard channel of Gateway API: its kinds, served versions, fields, defaults and constraints, which the Kubernetes
# authors define in kubernetes-sigs/gateway-api, config/crd/standard. Descriptions are left out.
#
# The rules are worded here, and refuse the same objects as upstream's. Each new cluster compiles them, so they are few.
# Stored objects may break them. So no rule may end in an error, which ratcheting would not forgive.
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
                controllerName:
                  <<: &controller
                    type: string
                    minLength: 1
                    maxLength: 253
                    pattern: '^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*/[\w/.~%!$&''()*+,;=:-]+$'
                  x-kubernetes-validations: [{rule: oldSelf == self, message: cannot be changed}]
                description: {type: string, maxLength: 64}
                parametersRef: &reference
                  type: object
                  required: [group, kind, name]
                  properties:
                    group: &group
                      type: string
                      maxLength: 253
                      pattern: '^([a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*)?$'
                    kind: &kind {type: string, minLength: 1, maxLength: 63, pattern: '^[A-Za-z]([A-Za-z0-9-]*[A-Za-z0-9])?$'}
                    name: &name {type: string, minLength: 1, maxLength: 253}
                    namespace: &namespace {type: string, minLength: 1, maxLength: 63, pattern: '^[a-z0-9]([a-z0-9-]*[a-z0-9])?$'}
            status:
              type: object
              default:
                conditions: &unaccepted
                - {type: Accepted, status: Unknown, reason: Pending, message: Waiting for controller,
                   lastTransitionTime: '1970-01-01T00:00:00Z'}
              properties:
                conditions:
                  <<: &conditions
                    type: array
                    maxItems: 8
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys: [type]
                    items:
                      type: object
                      required: [lastTransitionTime, message, reason, status, type]
                      properties:
                        type:
                          type: string
                          maxLength: 316
                          pattern: '^([a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*/)?[A-Za-z0-9]([\w.-]*[A-Za-z0-9])?$'
                        status: {type: string, enum: ['True', 'False', Unknown]}
                        reason: {type: string, minLength: 1, maxLength: 1024, pattern: '^[A-Za-z]([\w,:]*\w)?$'}
                        message: {type: string, maxLength: 32768}
                        observedGeneration: {type: integer, format: int64, minimum: 0}
                        lastTransitionTime: {type: string, format: date-time}
                  default: *unaccepted
                supportedFeatures:
                  <<: &by-name {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name]}
                  maxItems: 64
                  items: {type: object, required: [name], properties: {name: {type: string}}}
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
                  x-kubernetes-validations:
                  - rule: >-
                      self.all(a, !has(a.value) || !(a.type in ['IPAddress', 'Hostname'])
                      || self.exists_one(b, has(b.value) && b.value == a.value && b.type == a.type))
                    message: an IP address or a host name is listed twice
                  items: &address
                    type: object
                    properties:
                      type: &address-type
                        <<: *name
                        default: IPAddress
                        pattern: '^Hostname|(IP|Named)Address|[a-z0-9]/[\w/.~%!$&''()*+,;=:-]+$'  # upstream anchors no more
                      value: {type: string, maxLength: 253}
                    anyOf:
                    - properties: {value: {format: ipv4}}
                    - properties: {value: {format: ipv6}}
                    - properties: {type: {not: {enum: [IPAddress]}}}
                    x-kubernetes-validations:
                    - rule: >-
                        self.type != 'Hostname' || !has(self.value)
                        || self.value.matches(r'^(\*\.)?[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$')
                      message: the type Hostname needs a DNS name in lower case, which may begin with "*."
                infrastructure:
                  type: object
                  properties:
                    labels:
                      type: object
                      maxProperties: 8
                      additionalProperties: {type: string, maxLength: 63, pattern: '^([A-Za-z0-9]([\w.-]*[A-Za-z0-9])?)?$'}
                      x-kubernetes-validations: &keys
                      - rule: >-
                          self.all(k, k.indexOf('/') < 253 && k.matches(
                          r'^([a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*/)?[A-Za-z0-9]([\w.-]{0,61}[A-Za-z0-9])?$'))
                        message: each key needs the form of a label's key, with a prefix of at most 252 characters
                    annotations:
                      <<: &options {type: object, maxProperties: 16, additionalProperties: {type: string, maxLength: 4096}}
                      x-kubernetes-validations: *keys
                    parametersRef: &local-reference
                      type: object
                      required: [group, kind, name]
                      properties: {group: *group, kind: *kind, name: *name}
                listeners: &listeners
                  <<: *by-name
                  minItems: 1
                  maxItems: 64
                  x-kubernetes-validations:
                  - rule: >-
                      self.all(a, self.exists_one(b, b.port == a.port && b.protocol == a.protocol
                      && has(b.hostname) == has(a.hostname) && (!has(a.hostname) || b.hostname == a.hostname)))
                    message: two listeners have the same port, protocol and hostname
                  items:
                    type: object
                    required: [name, port, protocol]
                    x-kubernetes-validations:
                    - rule: "has(self.tls) ? !(self.protocol in ['HTTP', 'TCP', 'UDP']) : self.protocol != 'TLS'"
                      message: the protocol TLS needs tls, and HTTP, TCP and UDP cannot have it
                    - rule: self.protocol != 'HTTPS' || !has(self.tls) || self.tls.mode == 'Terminate'
                      message: the protocol HTTPS cannot pass TLS through
                    - rule: "!has(self.hostname) || !(self.protocol in ['TCP', 'UDP'])"
                      message: a TCP or UDP listener cannot have a hostname
                    properties:
                      name: &dns-name
                        <<: *name
                        pattern: '^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$'
                      protocol:
                        type: string
                        minLength: 1
                        maxLength: 255
                        pattern: '^[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?$|[a-z0-9]/[A-Za-z0-9]+$'
                      port: &port {type: integer, format: int32, minimum: 1, maximum: 65535}
                      hostname: &host
                        <<: *name
                        pattern: '^(\*\.)?[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$'
                      tls:
                        type: object
                        x-kubernetes-validations:
                        - rule: >-
                            self.mode == 'Passthrough' || has(self.certificateRefs) && size(self.certificateRefs) > 0
                            || has(self.options) && size(self.options) > 0
                          message: the mode Terminate needs certificateRefs or options
                        properties:
                          mode: {type: string, enum: [Terminate, Passthrough], default: Terminate}
                          options: *options
                          certificateRefs:
                            type: array
                            maxItems: 64
                            items: &secret
                              type: object
                              required: [name]
                              properties:
                                group: &core {<<: *group, default: ''}
                                kind: {<<: *kind, default: Secret}
                                name: *name
                                namespace: *namespace
                      allowedRoutes:
                        type: object
                        default: {namespaces: {from: Same}}
                        properties:
                          kinds: &kinds
                            type: array
                            maxItems: 8
                            items:
                              type: object
                              required: [kind]
                              properties: {group: &own {<<: *group, default: gateway.networking.k8s.io}, kind: *kind}
                          namespaces:
                            type: object
                            default: {from: Same}
                            properties:
                              from: {type: string, enum: [All, Selector, Same], default: Same}
                              selector: &selector
                                x-kubernetes-map-type: atomic
                                type: object
                                properties:
                                  matchLabels: {type: object, additionalProperties: &string {type: string}}
                                  matchExpressions:
                                    type: array
                                    items:
                                      type: object
                                      required: [key, operator]
                                      properties: {key: *string, operator: *string, values: {type: array, items: *string}}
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
                                  items: *reference
                        perPort:
                          type: array
                          maxItems: 64
                          x-kubernetes-list-type: map
                          x-kubernetes-list-map-keys: [port]
                          items: {type: object, required: [port, tls], properties: {port: *port, tls: *clients}}
            status:
              type: object
              default:
                conditions: &pending
                - {type: Accepted, status: Unknown, reason: Pending, message: Waiting for controller,
                   lastTransitionTime: '1970-01-01T00:00:00Z'}
                - {type: Programmed, status: Unknown, reason: Pending, message: Waiting for controller,
                   lastTransitionTime: '1970-01-01T00:00:00Z'}
              properties:
                <<: &of-listeners
                  conditions: {<<: *conditions, default: *pending}
                  listeners:
                    <<: *by-name
                    maxItems: 64
                    items:
                      type: object
                      required: [attachedRoutes, conditions, name]
                      properties:
                        name: *name  # not a DNS name, since it repeats what an earlier release may have stored in the spec
                        attachedRoutes: &count {type: integer, format: int32}
                        supportedKinds: *kinds
                        conditions: *conditions
                attachedListenerSets: *count
                addresses:
                  type: array
                  maxItems: 16
                  items: {<<: *address, required: [value], properties: {type: *address-type, value: *name}}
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
            status: {type: object, default: {conditions: *pending}, properties: *of-listeners}
            spec:
              type: object
              required: [listeners, parentRef]
              properties:
                listeners: *listeners
                parentRef:
                  type: object
                  required: [name]
                  properties:
                    group: *own
                    kind: {<<: *kind, default: Gateway}
                    name: *name
                    namespace: *namespace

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
            status: &route-status
              type: object
              required: [parents]
              properties:
                parents:
                  type: array
                  maxItems: 32
                  items:
                    type: object
                    required: [conditions, controllerName, parentRef]
                    properties:
                      controllerName: *controller
                      conditions: &some-conditions {<<: *conditions, minItems: 1}
                      parentRef:
                        type: object
                        required: [name]
                        properties: &parent-fields
                          group: *own
                          kind: {<<: *kind, default: Gateway}
                          name: *name
                          namespace: *namespace
                          sectionName: *name  # not a DNS name, for the same reason as in a listener's status
                          port: *port
            spec:
              type: object
              properties:
                parentRefs: &parents
                  type: array
                  maxItems: 32
                  x-kubernetes-validations:
                  - rule: >-
                      self.all(a, self.exists_one(b, b.name == a.name && b.kind == a.kind && b.group == a.group
                      && has(b.__namespace__) == has(a.__namespace__) && (!has(a.__namespace__) || b.__namespace__ == a.__namespace__)
                      && (!has(a.sectionName) || !has(b.sectionName) || b.sectionName == a.sectionName)))
                    message: a parent that is listed more than once needs another sectionName each time
                  items: &parent {type: object, required: [name], properties: {<<: *parent-fields, sectionName: *dns-name}}
                hostnames: &hosts
                  type: array
                  maxItems: 16
                  items: *host
                rules:
                  type: array
                  maxItems: 16
                  minItems: 1
                  default: [{matches: &all [{path: {type: PathPrefix, value: /}}]}]
                  x-kubernetes-validations: &matches-in-all
                  - rule: 'self.map(r, has(r.matches) ? size(r.matches) : 0).sum() <= 128'
                    message: the rules may have 128 matches in all
                  items:
                    type: object
                    x-kubernetes-validations:
                    - rule: >-
                        !has(self.filters) || !self.filters.exists(f, has(f.requestRedirect))
                        || !has(self.backendRefs) || size(self.backendRefs) == 0
                      message: a rule that redirects cannot have backendRefs
                    # As upstream, this lets a rule pass in which several backends replace the prefix by the same filter.
                    - rule: >-
                        size(self.matches) == 1 && self.matches[0].path.type == 'PathPrefix'
                        || !(has(self.filters) && self.filters.exists(f, f.?urlRewrite.?path.?replacePrefixMatch.hasValue()
                        || f.?requestRedirect.?path.?replacePrefixMatch.hasValue()))
                        && !(has(self.backendRefs) && (self.backendRefs.exists_one(b, has(b.filters)
                        && b.filters.exists(f, f.?urlRewrite.?path.?replacePrefixMatch.hasValue()))
                        || self.backendRefs.exists_one(b, has(b.filters)
                        && b.filters.exists(f, f.?requestRedirect.?path.?replacePrefixMatch.hasValue()))))
                      message: ReplacePrefixMatch needs a rule with a single match, whose path has the type PathPrefix
                    properties:
                      name: *dns-name
                      matches:
                        type: array
                        maxItems: 64
                        default: *all
                        items:
                          type: object
                          properties:
                            headers: &comparisons
                              <<: *by-name
                              maxItems: 16
                              items: &comparison
                                type: object
                                required: [name, value]
                                properties:
                                  type: &exactness {type: string, enum: [Exact, RegularExpression], default: Exact}
                                  name: &token {type: string, minLength: 1, maxLength: 256, pattern: '^[\w!#$%&''*+.^`|~-]+$'}
                                  value: &value {type: string, minLength: 1, maxLength: 4096}
                            path:
                              type: object
                              default: {type: PathPrefix, value: /}
                              x-kubernetes-validations:
                              - rule: self.type == 'RegularExpression' || self.value.matches(r"^/([\w/.~!$&'()*+,;=:@-]|%[[:xdigit:]]{2})*$")
                                message: the value must begin with a slash, and have only the characters of a URL's path
                              - rule: self.type == 'RegularExpression' || !self.value.matches(r'//|/\.\.?(/|$)|%2[Ff]')
                                message: the value cannot have two slashes in a row, an encoded slash, or a segment "." or ".."
                              properties:
                                type: {type: string, enum: [Exact, PathPrefix, RegularExpression], default: PathPrefix}
                                value: {type: string, maxLength: 1024, default: /}
                            queryParams:
                              <<: *comparisons
                              items: {<<: *comparison, properties: {type: *exactness, name: *token, value: {<<: *value, maxLength: 1024}}}
                            method: {type: string, enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH]}
                      filters: &filters
                        type: array
                        maxItems: 16
                        x-kubernetes-validations:
                        - &unrepeated
                          rule: self.all(a, a.type in ['RequestMirror', 'ExtensionRef'] || self.exists_one(b, b.type == a.type))
                          message: only the filters RequestMirror and ExtensionRef may occur more than once
                        - rule: self.all(f, f.type != 'URLRewrite') || self.all(f, f.type != 'RequestRedirect')
                          message: RequestRedirect and URLRewrite exclude each other
                        items:
                          type: object
                          required: [type]
                          x-kubernetes-validations:
                          - &settings-of-type
                            rule: >-
                              has(self.requestHeaderModifier) == (self.type == 'RequestHeaderModifier')
                              && has(self.responseHeaderModifier) == (self.type == 'ResponseHeaderModifier')
                              && has(self.requestMirror) == (self.type == 'RequestMirror')
                              && has(self.extensionRef) == (self.type == 'ExtensionRef')
                            message: a filter needs the field that its type names, and no other
                          - <<: *settings-of-type
                            rule: >-
                              has(self.requestRedirect) == (self.type == 'RequestRedirect')
                              && has(self.urlRewrite) == (self.type == 'URLRewrite') && has(self.cors) == (self.type == 'CORS')
                          properties:
                            type:
                              type: string
                              enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror,
                                     RequestRedirect, URLRewrite, CORS, ExtensionRef]
                            requestHeaderModifier: &modifier
                              type: object
                              properties:
                                set: &headers
                                  <<: *by-name
                                  maxItems: 16
                                  items: {type: object, required: [name, value], properties: {name: *token, value: *value}}
                                add: *headers
                                remove: {type: array, x-kubernetes-list-type: set, maxItems: 16, items: *string}
                            responseHeaderModifier: *modifier
                            requestMirror: &mirror
                              type: object
                              required: [backendRef]
                              x-kubernetes-validations:
                              - {rule: '!has(self.fraction) || !has(self.percent)', message: percent and fraction exclude each other}
                              properties:
                                backendRef:
                                  type: object
                                  required: [name]
                                  x-kubernetes-validations: &has-port
                                  - rule: has(self.port) || self.kind != 'Service' || self.group != ''
                                    message: a Service needs a port
                                  properties: &backend
                                    group: *core
                                    kind: {<<: *kind, default: Service}
                                    name: *name
                                    namespace: *namespace
                                    port: *port
                                percent: {type: integer, format: int32, minimum: 0, maximum: 100}
                                fraction:
                                  type: object
                                  required: [numerator]
                                  x-kubernetes-validations:
                                  - {rule: self.denominator >= self.numerator, message: the fraction cannot exceed 1}
                                  properties:
                                    numerator: {type: integer, format: int32, minimum: 0}
                                    denominator: {type: integer, format: int32, minimum: 1, default: 100}
                            urlRewrite:
                              type: object
                              properties:
                                hostname: *dns-name
                                path: &path
                                  type: object
                                  required: [type]
                                  x-kubernetes-validations:
                                  - rule: >-
                                      has(self.replaceFullPath) == (self.type == 'ReplaceFullPath')
                                      && has(self.replacePrefixMatch) != has(self.replaceFullPath)
                                    message: a path needs the field that its type names, and no other
                                  properties:
                                    type: {type: string, enum: [ReplaceFullPath, ReplacePrefixMatch]}
                                    replaceFullPath: &text {type: string, maxLength: 1024}
                                    replacePrefixMatch: *text
                            requestRedirect:
                              type: object
                              properties:
                                scheme: {type: string, enum: [http, https]}
                                hostname: *dns-name
                                port: *port
                                path: *path
                                statusCode: {type: integer, enum: [301, 302, 303, 307, 308], default: 302}
                            cors:
                              type: object
                              properties:
                                exposeHeaders: &tokens {type: array, x-kubernetes-list-type: set, maxItems: 64, items: *token}
                                allowHeaders: &allowed
                                  <<: *tokens
                                  x-kubernetes-validations:
                                  - {rule: "size(self) < 2 || !('*' in self)", message: '"*" must be the only entry'}
                                allowMethods:
                                  <<: *allowed
                                  maxItems: 9
                                  items: {type: string, enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH, '*']}
                                allowOrigins:
                                  <<: *allowed
                                  items:
                                    <<: *name
                                    pattern: '^(\*|https?://(\*|[A-Za-z0-9-]+)(\.[A-Za-z0-9-]+)*(:\d{1,5})?)$'
                                allowCredentials: {type: boolean}
                                maxAge: {type: integer, format: int32, minimum: 1, default: 5}
                            extensionRef: *local-reference
                      backendRefs:
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          required: [name]
                          x-kubernetes-validations: *has-port
                          properties:
                            <<: *backend
                            weight: &weight {type: integer, format: int32, minimum: 0, maximum: 1000000, default: 1}
                            filters: *filters
                      timeouts:
                        type: object
                        x-kubernetes-validations:
                        - rule: >-
                            !has(self.request) || !has(self.backendRequest) || duration(self.request) == duration('0s')
                            || duration(self.backendRequest) <= duration(self.request)
                          message: backendRequest cannot exceed request, unless that is 0s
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
            status: *route-status
            spec:
              type: object
              properties:
                parentRefs: *parents
                hostnames: *hosts
                rules:
                  type: array
                  maxItems: 16
                  x-kubernetes-validations: *matches-in-all
                  items:
                    type: object
                    properties:
                      name: *dns-name
                      matches:
                        type: array
                        maxItems: 64
                        items:
                          type: object
                          properties:
                            headers: *comparisons
                            method:
                              type: object
                              x-kubernetes-validations:
                              - {rule: has(self.method) || has(self.service), message: a service or a method is needed}
                              - rule: >-
                                  self.type != 'Exact' || !has(self.service) || self.service.matches(r'(?i)^\.?[a-z_]\w*(\.[a-z_]\w*)*$')
                                message: an exact service must be identifiers with dots between them
                              - rule: self.type != 'Exact' || !has(self.method) || self.method.matches(r'^[A-Za-z_]\w*$')
                                message: an exact method must be an identifier
                              properties:
                                type: *exactness
                                service: *text
                                method: *text
                      filters: &grpc-filters
                        type: array
                        maxItems: 16
                        x-kubernetes-validations: [*unrepeated]
                        items:
                          type: object
                          required: [type]
                          x-kubernetes-validations: [*settings-of-type]
                          properties:
                            type:
                              type: string
                              enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror, ExtensionRef]
                            requestHeaderModifier: *modifier
                            responseHeaderModifier: *modifier
                            requestMirror: *mirror
                            extensionRef: *local-reference
                      backendRefs:
                        type: array
                        maxItems: 16
                        items:
                          type: object
                          required: [name]
                          x-kubernetes-validations: *has-port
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
                    properties: {group: *group, kind: *kind, namespace: *namespace}
                to:
                  type: array
                  minItems: 1
                  maxItems: 16
                  items: {<<: *local-reference, required: [group, kind]}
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
            status: *route-status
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
                      name: *dns-name
                      backendRefs:
                        type: array
                        minItems: 1
                        maxItems: 16
                        items:
                          type: object
                          required: [name]
                          x-kubernetes-validations: *has-port
                          properties: {<<: *backend, weight: *weight}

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
            status: *route-status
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
            status: *route-status
            spec:
              type: object
              required: [hostnames, rules]
              properties:
                hostnames:
                  type: array
                  minItems: 1
                  maxItems: 1024
                  items:
                    <<: *host
                    x-kubernetes-validations: [{rule: '!isIP(self)', message: a server name cannot be an IP address}]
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
            status:
              type: object
              required: [ancestors]
              properties:
                ancestors:
                  type: array
                  maxItems: 16
                  items:
                    type: object
                    required: [ancestorRef, conditions, controllerName]
                    properties: {ancestorRef: *parent, conditions: *some-conditions, controllerName: *controller}
            spec:
              type: object
              required: [targetRefs, validation]
              properties:
                options: *options
                targetRefs:
                  type: array
                  minItems: 1
                  maxItems: 16
                  x-kubernetes-validations:
                  - rule: >-
                      self.all(a, self.exists_one(b, b.name == a.name && b.kind == a.kind && b.group == a.group
                      && (!has(a.sectionName) || !has(b.sectionName) || b.sectionName == a.sectionName)))
                    message: a target that is listed more than once needs another sectionName each time
                  items:
                    type: object
                    required: [group, kind, name]
                    properties: {group: *group, kind: *kind, name: *name, sectionName: *dns-name}
                validation:
                  type: object
                  required: [hostname]
                  x-kubernetes-validations:
                  - rule: has(self.wellKnownCACertificates) != (has(self.caCertificateRefs) && size(self.caCertificateRefs) > 0)
                    message: either caCertificateRefs or wellKnownCACertificates is needed, and not both
                  properties:
                    hostname: *dns-name
                    wellKnownCACertificates:
                      <<: *name
                      pattern: '^(System|[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*/[A-Za-z0-9]([\w.-]{0,61}[A-Za-z0-9])?)$'
                    caCertificateRefs:
                      type: array
                      maxItems: 8
                      items: *local-reference
                    subjectAltNames:
                      type: array
                      maxItems: 5
                      items:
                        type: object
                        required: [type]
                        x-kubernetes-validations:
                        - rule: has(self.uri) == (self.type == 'URI') && has(self.hostname) != has(self.uri)
                          message: a name needs the field that its type names, and no other
                        properties:
                          type: {type: string, enum: [Hostname, URI]}
                          hostname: *host
                          uri: {<<: *name, pattern: '^[^:/?#]+://'}

- apiVersion: gateway.networking.k8s.io/v1
  kind: GatewayClass
  metadata: {name: kubeling}
  spec: {controllerName: kubeling.dev/ingress}
