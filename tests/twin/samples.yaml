# What the generator starts from. Webhooks, policies and flow schemas match only a group that does not exist.

# Plausible values by the name of a field, or by definition and field. Other strings are "a".
fields:
  {apiVersion: v1, kind: ConfigMap, apiGroup: twin.example, apiGroups: twin.example, ip: 10.1.2.3, hostIP: 10.1.2.3,
   podIP: 10.1.2.3, externalIPs: 10.1.2.3, loadBalancerIP: 10.1.2.3, nameservers: 10.1.2.3, addresses: 10.1.2.3,
   cidr: 10.1.0.0/16, cidrs: 10.1.0.0/16, except: 10.1.2.0/24, podCIDR: 10.1.0.0/24, podCIDRs: 10.1.0.0/24,
   loadBalancerSourceRanges: 10.1.0.0/16, mountPath: /m, devicePath: /dev/m, finalizers: a.b/c, fieldPath: metadata.name,
   nodePort: 30021, healthCheckNodePort: 30022, expirationSeconds: 3600, expression: 'true', messageExpression: '"a"',
   valueExpression: '"a"', timeZone: Etc/UTC, url: 'https://twin.invalid/a', status: 'True', reason: Because,
   iqn: 'iqn.2020-01.a.b:c', initiatorName: 'iqn.2020-01.a.b:d', diskURI: 'https://twin.invalid/a', managedBy: a.b/c,
   loadBalancerClass: a.b/c, nonResourceURLs: /twin, jsonPath: .spec.a, verbs: get, conditionType: a.b/c,
   NFSVolumeSource.path: /a, HostPathVolumeSource.path: /a, LocalVolumeSource.path: /a, ServiceReference.path: /a,
   ResourceFieldSelector.resource: limits.cpu, Sysctl.name: kernel.shm_rmid_forced, QuobyteVolumeSource.registry: 'a:1',
   LabelSelectorRequirement.operator: Exists, FieldSelectorRequirement.operator: Exists, JSONSchemaProps.type: string,
   signerName: a.b/c, declaredFeatures: A, maxExpirationSeconds: 3600, nodeAllocatableUpdatePeriodSeconds: 10,
   driver: a.b, extendedResourceName: a.b/c, matchAttribute: a.b/c, distinctAttribute: a.b/c, DeviceAttribute.version: 1.0.0,
   NetworkDeviceData.ips: 10.1.2.3/16, shareID: 0a1b2c3d-0000-1000-8000-000000000000}

# Values of fields for which OpenAPI lists none.
enums:
  LabelSelectorRequirement.operator: [In, NotIn, Exists, DoesNotExist]
  Subject.kind: [User, Group, ServiceAccount]
  RoleRef.kind: [Role, ClusterRole]
  LimitRangeItem.type: [Pod, Container, PersistentVolumeClaim, a.b/c]
  Event.type: [Normal, Warning]
  Condition.status: ['True', 'False', Unknown]
  Secret.type: [Opaque, kubernetes.io/tls, kubernetes.io/basic-auth, kubernetes.io/ssh-auth, kubernetes.io/dockercfg,
                kubernetes.io/dockerconfigjson, kubernetes.io/service-account-token, bootstrap.kubernetes.io/token]
  LoadBalancerIngress.ipMode: [VIP, Proxy]
  ServiceSpec.trafficDistribution: [PreferClose, PreferSameNode, PreferSameZone]
  IngressClassParametersReference.scope: [Cluster, Namespace]
  CSIDriverSpec.fsGroupPolicy: [File, None, ReadWriteOnceWithFSType]
  CSIDriverSpec.volumeLifecycleModes: [Persistent, Ephemeral]
  CertificateSigningRequestCondition.type: [Approved, Denied, Failed]
  CertificateSigningRequestSpec.signerName: [a.b/c, a/b, a.b, a.b/c/d, A.b/c, kubernetes.io/legacy-unknown,
                                             kubernetes.io/kube-apiserver-client, kubernetes.io/kubelet-serving]
  LeaseSpec.strategy: [OldestEmulationVersion, a.b/c]
  PriorityLevelConfigurationSpec.type: [Exempt, Limited]
  LimitResponse.type: [Queue, Reject]
  FlowDistinguisherMethod.type: [ByUser, ByNamespace]
  MetricSpec.type: [Resource, ContainerResource, Pods, Object, External]
  MetricTarget.type: [Utilization, Value, AverageValue]
  HPAScalingPolicy.type: [Pods, Percent]
  HPAScalingRules.selectPolicy: [Max, Min, Disabled]
  Container.restartPolicy: [Always, Never, OnFailure]
  ContainerRestartRule.action: [Restart, RestartAllContainers]
  ContainerRestartRuleOnExitCodes.operator: [In, NotIn]
  PodCertificateProjection.keyType: [ED25519, RSA3072]
  ResourceHealth.health: [Healthy, Unhealthy, Unknown]
  CrossVersionObjectReference.apiVersion: [v1, apps/v1, a/b/c, /v1]
  PodOS.name: [linux, windows]
  JSONSchemaProps.type: [object, array, string, integer, number, boolean]

# Valid values of definitions for which the required fields are not enough.
definitions:
  ObjectMeta: [{}]
  Container: [{name: d, image: i}]
  EphemeralContainer: [{name: e, image: i}]
  ContainerStatus: [{name: c, image: i, imageID: '', ready: false, restartCount: 0}]
  VolumeMount: [{name: v, mountPath: /m}]
  Volume: [{name: v}]
  Probe: [{exec: {command: [a]}}]
  LifecycleHandler: [{exec: {command: [a]}}]
  EnvVarSource: [{fieldRef: {fieldPath: metadata.name}}]
  EnvFromSource: [{configMapRef: {name: a}}]
  DownwardAPIVolumeFile: [{path: a, fieldRef: {fieldPath: metadata.name}}]
  ResourceFieldSelector: [{resource: limits.cpu, containerName: c}]
  ConfigMapKeySelector: [{name: a, key: a}]
  SecretKeySelector: [{name: a, key: a}]
  ConfigMapEnvSource: &named [{name: a}]
  SecretEnvSource: *named
  ConfigMapVolumeSource: *named
  ConfigMapProjection: *named
  SecretProjection: *named
  LocalObjectReference: *named
  SecretReference: [{name: a, namespace: a}]
  SecretVolumeSource: [{secretName: a}]
  FCVolumeSource: [{targetWWNs: [a], lun: 1}, {wwids: [a]}]
  FlockerVolumeSource: [{datasetName: a}, {datasetUUID: a}]
  StorageOSVolumeSource: [{volumeName: a}]
  StorageOSPersistentVolumeSource: [{volumeName: a}]
  ScaleIOVolumeSource: &scaleio [{gateway: a, system: a, volumeName: a, secretRef: {name: a}}]
  ScaleIOPersistentVolumeSource: *scaleio
  EphemeralVolumeSource: [{volumeClaimTemplate: {spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}]
  PersistentVolumeClaimSpec: [*claim]
  PersistentVolumeClaim: [{metadata: {name: a}, spec: *claim}]
  PersistentVolumeSpec: [&inline {accessModes: [ReadWriteOnce], csi: {driver: a, volumeHandle: a}}]
  TypedLocalObjectReference: &source [{apiGroup: twin.example, kind: A, name: a}]
  TypedObjectReference: *source
  Toleration: [{key: a, operator: Exists}, {key: a, value: a}, {key: a, effect: NoExecute, tolerationSeconds: 1}]
  SeccompProfile: &profile [{type: RuntimeDefault}, {type: Localhost, localhostProfile: a}]
  AppArmorProfile: *profile
  NodeSelectorRequirement: &requirement [{key: a, operator: In, values: [a]}]
  LabelSelectorRequirement: *requirement
  NodeSelectorTerm: [{matchExpressions: *requirement}, {matchFields: [{key: metadata.name, operator: In, values: [a]}]}]
  VolumeNodeAffinity: [&affinity {required: {nodeSelectorTerms: [{matchExpressions: *requirement}]}}]
  TopologySelectorTerm: [{matchLabelExpressions: [{key: a, values: [a]}]}]
  ScopedResourceSelectorRequirement: [{scopeName: PriorityClass, operator: In, values: [a]}]
  PodAffinityTerm: [{topologyKey: a, labelSelector: {}}]
  PodFailurePolicyRule: [{action: Ignore, onExitCodes: {operator: In, values: [1]}}, {action: Ignore, onPodConditions: [{type: A, status: 'True'}]}]
  NetworkPolicyPeer: [{podSelector: {}}, {ipBlock: {cidr: 10.1.0.0/16}}]
  NetworkPolicyPort: [{port: 1}]
  IngressBackend: [&backend {service: {name: a, port: {number: 80}}}]
  IngressServiceBackend: [{name: a, port: {number: 80}}]
  HTTPIngressPath: [&path {path: /a, pathType: Prefix, backend: *backend}]
  LoadBalancerIngress: [{ip: 10.1.2.3}]
  AggregationRule: [{clusterRoleSelectors: [{matchLabels: {a: a}}]}]
  NodeConfigSource: [{configMap: {name: a, namespace: a, kubeletConfigKey: a}}]
  HPAScalingRules: [{policies: [{type: Pods, value: 1, periodSeconds: 1}]}]
  ParamKind: [{apiVersion: v1, kind: ConfigMap}]
  ParamRef: [{name: a, parameterNotFoundAction: Allow}, {selector: {}, parameterNotFoundAction: Allow}]
  NamedRuleWithOperations: [&rule {apiGroups: [twin.invalid], apiVersions: [v1], resources: [a], operations: [CREATE]}]
  ServiceReference: [{name: none, namespace: none}]
  JSONSchemaProps: [{type: string}]
  ContainerRestartRule: [&restart {action: Restart, exitCodes: {operator: In, values: [1]}}]
  ContainerRestartRuleOnExitCodes: [{operator: In, values: [1]}]
  FileKeySelector: [{volumeName: v, path: a, key: a}]
  ImageVolumeSource: [{reference: a}]
  PodResourceClaim: [&claimed {name: a, resourceClaimName: a}, {name: a, resourceClaimTemplateName: a}]
  ResourceHealth: [{resourceID: a, health: Healthy}]
  DeviceSelector: [&cel {cel: {expression: 'true'}}]
  DeviceRequest: [&request {name: a, exactly: {deviceClassName: a}}, &ordered {name: a, firstAvailable: [{name: a, deviceClassName: a}]}]
  DeviceConstraint: [{matchAttribute: a.b/c}, {distinctAttribute: a.b/c}]
  OpaqueDeviceConfiguration: [&opaque {driver: a.b, parameters: {a: 1}}]
  DeviceClassConfiguration: &configuration [{opaque: *opaque}]
  DeviceClaimConfiguration: *configuration
  DeviceAllocationConfiguration: [{source: FromClaim, opaque: *opaque}]
  DeviceRequestAllocationResult: [&result {request: a, driver: a.b, pool: a, device: a}]
  AllocationResult: [{devices: {results: [*result]}}]
  DeviceAttribute: [{string: a}, {int: 1}, {bool: true}, {version: 1.0.0}]
  DeviceTaint: [{key: a, effect: NoSchedule}]
  Mutation: [&mutation {patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "remove", path: "/a"}]'}},
             {patchType: ApplyConfiguration, applyConfiguration: {expression: 'Object{}'}}]

# Valid objects of each kind, without apiVersion and kind. The name is "twin" unless one is given.
kinds:
  v1 Pod:
    - spec: &pod {containers: [{name: c, image: i}]}
    - spec: {containers: [{name: c, image: 'i:1', volumeMounts: [{name: v, mountPath: /m}], ports: [{containerPort: 80}],
                           resources: {requests: {cpu: 1}, limits: {cpu: 2}}}], volumes: [{name: v, emptyDir: {}}]}
    - spec: {containers: [{name: c, image: i, resources: {claims: [{name: a}]}}], resourceClaims: [*claimed], resources: {limits: {cpu: 2}}}
  v1 PodTemplate: [{template: &template {metadata: {labels: {a: a}}, spec: *pod}}]
  v1 ReplicationController: [{spec: {template: *template}}]
  v1 ConfigMap: [{data: {a: a}}, {data: {a: a}, binaryData: {b: YQ==}, immutable: true}]
  v1 Secret:
    - {data: {a: YQ==}}
    - {stringData: {a: a}, immutable: true}
    - {type: kubernetes.io/tls, data: {tls.crt: YQ==, tls.key: YQ==}}
    - {type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
  v1 Service:
    - spec: {ports: &ports [{port: 80}], selector: {a: a}}
    - spec: {ports: *ports, clusterIP: None}
    - spec: {ports: [{name: a, port: 80}, {name: b, port: 81}], type: NodePort, sessionAffinity: ClientIP}
    - spec: {ports: *ports, type: LoadBalancer}
    - spec: {ports: *ports, type: LoadBalancer, externalTrafficPolicy: Local}
    - spec: {type: ExternalName, externalName: a.example}
  v1 Endpoints: [{subsets: [{addresses: [{ip: 10.1.2.3}], ports: [{port: 80}]}]}]
  v1 Event:
    - {metadata: &default {name: twin, namespace: default}, involvedObject: {kind: Node, name: a}, reason: A, message: a, type: Normal}
    - {metadata: *default, involvedObject: {kind: Node, name: a}, eventTime: &micro '2020-01-02T03:04:05.000006Z', reason: A, action: A,
       reportingComponent: a, reportingInstance: a}
  v1 LimitRange:
    - spec: {limits: [{type: Container, min: {cpu: 1}, max: {cpu: 2}}]}
    - spec: {limits: [{type: Pod, max: {cpu: 2}}]}
    - spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Gi}}]}
  v1 Namespace: [{}]
  v1 Node: [{}, {spec: {podCIDR: 10.1.0.0/24, providerID: a, taints: [{key: a, effect: NoSchedule}]}}]
  v1 PersistentVolume:
    - spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /a}}
    - spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], local: {path: /a}, nodeAffinity: *affinity}
  v1 PersistentVolumeClaim: [{spec: *claim}]
  v1 ResourceQuota: [{spec: {hard: {cpu: 1}}}, {spec: {hard: {pods: 1}, scopes: [BestEffort]}}]
  v1 ServiceAccount: [{}]
  apps/v1 Deployment: &workload [{spec: {selector: {matchLabels: {a: a}}, template: *template}}]
  apps/v1 ReplicaSet: *workload
  apps/v1 DaemonSet: *workload
  apps/v1 StatefulSet: *workload
  apps/v1 ControllerRevision: [{revision: 1, data: {a: 1}}]
  batch/v1 Job:
    - spec: &job {template: &once {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}
    - spec: {template: *once, completionMode: Indexed, completions: 3, backoffLimitPerIndex: 1, successPolicy: {rules: [{succeededCount: 1}]}}
  batch/v1 CronJob: [{spec: {schedule: '1 * * * *', jobTemplate: {spec: *job}}}]
  autoscaling/v1 HorizontalPodAutoscaler: [{spec: {scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: a}, maxReplicas: 3}}]
  autoscaling/v2 HorizontalPodAutoscaler:
    - spec: {scaleTargetRef: *target, maxReplicas: 3, metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]}
    - spec: {scaleTargetRef: *target, maxReplicas: 3, metrics: [{type: ContainerResource, containerResource: {name: cpu, container: c, target: &average {type: AverageValue, averageValue: 1}}}]}
    - spec: {scaleTargetRef: *target, maxReplicas: 3, metrics: [{type: Pods, pods: {metric: {name: a}, target: *average}}]}
    - spec: {scaleTargetRef: *target, maxReplicas: 3, metrics: [{type: Object, object: {describedObject: *target, metric: {name: a}, target: {type: Value, value: 1}}}]}
    - spec: {scaleTargetRef: *target, maxReplicas: 3, metrics: [{type: External, external: {metric: {name: a}, target: *average}}]}
  admissionregistration.k8s.io/v1 MutatingWebhookConfiguration: &webhooks
    - webhooks: [{name: a.twin.example, admissionReviewVersions: [v1], sideEffects: None, rules: [*rule], clientConfig: {url: 'https://twin.invalid/a'}}]
    - webhooks: [{name: a.twin.example, admissionReviewVersions: [v1], sideEffects: None, rules: [*rule], clientConfig: {service: {name: none, namespace: none}}}]
  admissionregistration.k8s.io/v1 ValidatingWebhookConfiguration: *webhooks
  admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy: [{spec: {matchConstraints: {resourceRules: [*rule]}, validations: [{expression: 'true'}]}}]
  admissionregistration.k8s.io/v1 ValidatingAdmissionPolicyBinding: [{spec: {policyName: none, validationActions: [Deny]}}]
  admissionregistration.k8s.io/v1 MutatingAdmissionPolicy:
    - spec: {matchConstraints: {resourceRules: [*rule]}, mutations: [*mutation], reinvocationPolicy: Never}
  admissionregistration.k8s.io/v1 MutatingAdmissionPolicyBinding: [{spec: {policyName: none}}]
  apiextensions.k8s.io/v1 CustomResourceDefinition:
    - metadata: {name: samples.twin.example}
      spec: {group: twin.example, scope: Namespaced, names: {plural: samples, kind: Sample},
             versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: string}}}}}]}
  apiregistration.k8s.io/v1 APIService:
    - {metadata: {name: v1.local.twin.example}, spec: {group: local.twin.example, version: v1, groupPriorityMinimum: 1, versionPriority: 1}}
    - {metadata: {name: v1.remote.twin.example}, spec: {group: remote.twin.example, version: v1, groupPriorityMinimum: 1, versionPriority: 1,
                                                        service: {name: none, namespace: none}}}
  authentication.k8s.io/v1 TokenReview: [{metadata: {}, spec: {token: a}}]
  authorization.k8s.io/v1 SubjectAccessReview:
    - {metadata: {}, spec: {user: a, resourceAttributes: &attributes {verb: get, resource: pods}}}
    - {metadata: {}, spec: {user: a, nonResourceAttributes: {verb: get, path: /a}}}
  authorization.k8s.io/v1 SelfSubjectAccessReview: [{metadata: {}, spec: {resourceAttributes: *attributes}}]
  certificates.k8s.io/v1 CertificateSigningRequest:
    - spec: {signerName: a.b/c, usages: [client auth], request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlISk1IRUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWRIZHBiakJaTUJNR0J5cUdTTTQ5QWdFR0NDcUdTTTQ5QXdFSApBMElBQkRJMDk3cHM1Z2hienlleFhkVkxESkJjM1NISk8vdTVMcU9pTWY0eU4xcDZ4VFZBajlVNnJGTTFTSWpZCmFtV2k5b081NW1ZS1ZTTkVrbTYwamY3L1FVeWdBREFLQmdncWhrak9QUVFEQWdOSUFEQkZBaUJmbnhma3JrWVoKK2NtanNBMlJOQXJGVVlLeHJya01yYWdsSkEydkVGeW1UUUloQU1MazVhcjZ1WW9vWmJSa1NNK1RvbHVGRW8xdwpCYyt3WnZyUExuWW02Y21yCi0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}
  coordination.k8s.io/v1 Lease: [{}, {spec: {holderIdentity: a, leaseDurationSeconds: 1}}]
  discovery.k8s.io/v1 EndpointSlice:
    - {addressType: IPv4, endpoints: [{addresses: [10.1.2.3]}], ports: [{port: 80}]}
    - {addressType: IPv6, endpoints: [{addresses: ['fd00::1']}]}
    - {addressType: FQDN, endpoints: [{addresses: [a.example]}]}
  events.k8s.io/v1 Event: [{metadata: *default, regarding: {kind: Node, name: a}, eventTime: *micro, reason: A, action: A, type: Normal, reportingController: a, reportingInstance: a}]
  flowcontrol.apiserver.k8s.io/v1 FlowSchema:
    - spec: {priorityLevelConfiguration: {name: catch-all}, rules: [{subjects: [{kind: User, user: {name: none}}],
             resourceRules: [{verbs: [get], apiGroups: [twin.invalid], resources: [a], namespaces: [a]}]}]}
    - spec: {priorityLevelConfiguration: {name: catch-all}, rules: [{subjects: [{kind: Group, group: {name: none}}],
             nonResourceRules: &urls [{verbs: [get], nonResourceURLs: [/twin]}]}]}
    - spec: {priorityLevelConfiguration: {name: catch-all}, rules: [{subjects: [{kind: ServiceAccount, serviceAccount: {name: a, namespace: a}}],
             nonResourceRules: *urls}]}
  flowcontrol.apiserver.k8s.io/v1 PriorityLevelConfiguration:
    - spec: {type: Limited, limited: {limitResponse: {type: Reject}}}
    - spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
  networking.k8s.io/v1 Ingress:
    - spec: {defaultBackend: *backend}
    - spec: {rules: [{host: a.example, http: {paths: [*path]}}], tls: [{hosts: [a.example], secretName: a}]}
  networking.k8s.io/v1 IngressClass: [{spec: {controller: a.b/c}}]
  networking.k8s.io/v1 NetworkPolicy: [{spec: {podSelector: {}}}]
  networking.k8s.io/v1 IPAddress: [{metadata: {name: 10.1.2.3}, spec: {parentRef: {group: twin.example, resource: a, name: a}}}]
  networking.k8s.io/v1 ServiceCIDR: [{spec: {cidrs: [10.1.0.0/24]}}]
  node.k8s.io/v1 RuntimeClass: [{handler: a}]
  policy/v1 PodDisruptionBudget: [{spec: {minAvailable: 1, selector: {matchLabels: {a: a}}}}, {spec: {maxUnavailable: 1}}]
  rbac.authorization.k8s.io/v1 Role: [&role {rules: [{apiGroups: [twin.example], resources: [a], verbs: [get]}]}]
  rbac.authorization.k8s.io/v1 ClusterRole: [*role, {rules: *urls}]
  rbac.authorization.k8s.io/v1 RoleBinding: &bindings
    - {roleRef: {kind: ClusterRole, name: none}, subjects: [{kind: User, name: a}]}
    - {roleRef: {kind: ClusterRole, name: none}, subjects: [{kind: ServiceAccount, name: a, namespace: a}]}
  rbac.authorization.k8s.io/v1 ClusterRoleBinding: *bindings
  resource.k8s.io/v1 DeviceClass: [{spec: {}}, {spec: {selectors: [*cel], config: *configuration}}]
  resource.k8s.io/v1 ResourceClaim: [&exact {spec: {devices: {requests: [*request]}}}, &first {spec: {devices: {requests: [*ordered]}}}]
  resource.k8s.io/v1 ResourceClaimTemplate: [{spec: *exact}, {spec: *first}]
  resource.k8s.io/v1 ResourceSlice:
    - spec: {driver: a.b, pool: &pool {name: a, generation: 1, resourceSliceCount: 1}, nodeName: a, devices: [{name: a}]}
    - spec: {driver: a.b, pool: *pool, allNodes: true, devices: [{name: a, attributes: {a: {string: a}}, capacity: {b: {value: 1Gi}}}]}
    - spec: {driver: a.b, pool: *pool, nodeSelector: {nodeSelectorTerms: [{matchExpressions: *requirement}]}}
  scheduling.k8s.io/v1 PriorityClass: [{value: 1}]
  storage.k8s.io/v1 CSIDriver: [{spec: {}}]
  storage.k8s.io/v1 CSINode: [{spec: {drivers: [{name: a, nodeID: a}]}}]
  storage.k8s.io/v1 CSIStorageCapacity: [{storageClassName: a}]
  storage.k8s.io/v1 StorageClass: [{provisioner: a.b/c}]
  storage.k8s.io/v1 VolumeAttributesClass: [{driverName: a, parameters: {a: a}}]
  storage.k8s.io/v1 VolumeAttachment:
    - spec: {attacher: a, nodeName: a, source: {persistentVolumeName: a}}
    - spec: {attacher: a, nodeName: a, source: {inlineVolumeSpec: *inline}}

# A custom kind with most keywords of a structural schema.
custom:
  objects:
    - {apiVersion: twin.example/v1, kind: Widget, metadata: {name: twin}, spec: {name: a}}
    - {apiVersion: twin.example/v1, kind: Widget, metadata: {name: twin}, spec: {name: a, fixed: a, ports: [{port: 1}], range: {low: 1, high: 2}}}
  definition:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: widgets.twin.example}
    spec:
      group: twin.example
      scope: Namespaced
      names: {plural: widgets, kind: Widget}
      versions:
        - name: v1
          served: true
          storage: true
          subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  required: [name]
                  properties:
                    name: {type: string, minLength: 1, maxLength: 63, pattern: '^[a-z]+$'}
                    fixed: {type: string, maxLength: 100, x-kubernetes-validations: [{rule: self == oldSelf, message: is immutable}]}
                    mode: {type: string, enum: [Slow, Fast], default: Slow}
                    replicas: {type: integer, format: int32, minimum: 0, maximum: 100}
                    ratio: {type: number, minimum: 0, exclusiveMinimum: true, multipleOf: 0.5}
                    paused: {type: boolean, nullable: true}
                    since: {type: string, format: date-time}
                    blob: {type: string, format: byte}
                    ip: {type: string, format: ipv4}
                    size: {x-kubernetes-int-or-string: true}
                    free: {x-kubernetes-preserve-unknown-fields: true}
                    tags: {type: array, maxItems: 1, x-kubernetes-list-type: set, items: {type: string}}
                    labels: {type: object, minProperties: 1, additionalProperties: {type: string, maxLength: 63}}
                    ports:
                      type: array
                      x-kubernetes-list-type: map
                      x-kubernetes-list-map-keys: [port, protocol]
                      items: {type: object, required: [port], properties: {port: {type: integer}, protocol: {type: string, default: TCP}}}
                    range:
                      type: object
                      x-kubernetes-map-type: atomic
                      x-kubernetes-validations: [{rule: self.low <= self.high, fieldPath: .low}]
                      properties: {low: {type: integer, default: 0}, high: {type: integer, default: 10}}
                    either: {type: object, oneOf: [{required: [a]}, {required: [b]}], properties: {a: {type: string}, b: {type: string}}}
                    inner:
                      type: object
                      x-kubernetes-embedded-resource: true
                      required: [apiVersion, kind]
                      properties: {apiVersion: {type: string}, kind: {type: string}, data: {type: string},
                                   metadata: {type: object, properties: {name: {type: string}}}}
                status:
                  type: object
                  properties: {replicas: {type: integer}, phase: {type: string, enum: [Ready, Failed]}}
