apiVersion: v1
kind: Pod
metadata:
  name: wide
  labels: {app.kubernetes.io/name: wide}
spec:
  hostname: h
  hostAliases: [{ip: 10.0.0.1, hostnames: [a, b]}]
  dnsPolicy: None
  dnsConfig: {nameservers: [10.0.0.2], options: [{name: ndots, value: "2"}]}
  volumes:
  - {name: e, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
  - {name: h, hostPath: {path: /tmp, type: DirectoryOrCreate}}
  initContainers:
  - name: side
    image: busybox
    restartPolicy: Always
  hostNetwork: true
  hostPID: true
  hostIPC: true
  shareProcessNamespace: false
  subdomain: sub
  setHostnameAsFQDN: false
  terminationGracePeriodSeconds: 5
  activeDeadlineSeconds: 600
  securityContext: {runAsUser: 1000, runAsGroup: 1000, runAsNonRoot: true, supplementalGroups: [5], seccompProfile: {type: RuntimeDefault}}
  ephemeralContainers:
  - {name: debug, image: busybox, targetContainerName: main, stdin: true, tty: true}
  containers:
  - name: all
    image: busybox:2
    restartPolicy: Never
    restartPolicyRules:
    - {action: RestartAllContainers, exitCodes: {operator: NotIn, values: [0]}}
    ports: [{name: web, containerPort: 80, hostPort: 80}]
    terminationMessagePolicy: FallbackToLogsOnError
    securityContext: {privileged: true, readOnlyRootFilesystem: true, seccompProfile: {type: Unconfined}}
    volumeMounts: [{name: h, mountPath: /h, mountPropagation: Bidirectional, recursiveReadOnly: Disabled}]
  - name: main
    image: busybox:1
    command: [sh, -c, "sleep 1"]
    restartPolicy: Never
    restartPolicyRules:
    - {action: Restart, exitCodes: {operator: In, values: [3]}}
    env:
    - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
    resources: {limits: {cpu: 100m, memory: 16Mi}}
    volumeMounts: [{name: e, mountPath: /e, subPath: x, readOnly: true}]
    securityContext: {capabilities: {add: [NET_ADMIN], drop: [ALL]}, runAsUser: 1}
