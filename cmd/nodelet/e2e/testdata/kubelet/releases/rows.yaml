# Ordinary releases.
- name: probed
  deployment: {}
  targetPort: 80
  pod:
    containers:
    - name: app
      args: ["is_new && migrate 5; serve"]
      readinessProbe: &probe {httpGet: {port: 80}, periodSeconds: 2, timeoutSeconds: 10}
  facts: [rollout, serves, requests, interrupted-starts]

- name: probed-never-ready
  deployment: {progressDeadlineSeconds: 30}
  targetPort: 80
  pod:
    containers: [{name: app, args: ["is_new && idle; serve"], readinessProbe: *probe}]
  facts: [rollout, serves, requests]

# Releases in which a swap does not equal a new pod.
- name: init-container
  deployment: {}
  targetPort: 80
  pod: &initialized
    volumes: [{name: site, emptyDir: {}}]
    initContainers: [{name: fetch, args: [initialize], volumeMounts: [{name: site, mountPath: /site}]}]
    containers:
    - {name: app, args: [serve /site], readinessProbe: *probe, volumeMounts: [{name: site, mountPath: /site, readOnly: true}]}
  facts: [rollout, serves, requests, init-runs]
  differences:
    init-runs: {result: "2", reason: The temporary surge pod runs the init container too.}

- name: init-container-stateful
  statefulSet: {}
  targetPort: 80
  pod: *initialized
  facts: [rollout, serves, init-runs]

- name: init-container-kept-dirs
  statefulSet: {template: {metadata: {annotations: {nodelet.dev/keep-empty-dirs: "true"}}}}
  targetPort: 80
  pod: *initialized
  facts: [rollout, serves, init-runs]
  differences:
    init-runs: {result: "0", reason: The annotation asks for a swap.}
    serves: {result: origin before the edit, reason: The annotation keeps the emptyDir.}

- name: probe-on-proxy
  deployment: {replicas: 2}
  targetPort: 80
  pod:
    containers:
    - {name: proxy, args: ["nc -ll -p 80 -e nc 127.0.0.1 81 & idle"], readinessProbe: *probe}
    - {name: app, args: ["is_new && migrate 5; serve /tmp 81"]}
  facts: [rollout, serves, requests]

- name: net-admin
  statefulSet: {}
  targetPort: 80
  pod:
    containers:
    - {name: app, args: ["add_route; serve"], readinessProbe: *probe, securityContext: {capabilities: {add: [NET_ADMIN]}}}
  facts: [rollout, serves, crashes]

- name: privileged-restart
  statefulSet: {}
  targetPort: 80
  edit: restart
  pod:
    volumes: [{name: site, emptyDir: {}}]
    containers:
    - name: app
      args: ["add_route; [ -e /site/index.html ] || initialize; serve /site"]
      readinessProbe: *probe
      securityContext: {privileged: true}
      volumeMounts: [{name: site, mountPath: /site}]
  facts: [rollout, serves, crashes]
  differences:
    serves: {result: origin before the edit, reason: nodelet restart keeps the emptyDirs.}

- name: leftover
  statefulSet: {}
  targetPort: 80
  pod: &leavesLock
    containers: [{name: app, args: ["take_lock; serve"], readinessProbe: *probe}]
  facts: [rollout, serves, crashes]
  differences: &oneCrash
    crashes: {result: "1", reason: The crash after the start in place shows that the pod needs a new sandbox.}

- name: leftover-restart
  statefulSet: {}
  targetPort: 80
  edit: restart
  pod: *leavesLock
  facts: [rollout, serves, crashes]
  differences: *oneCrash

# Traffic during a release.
- name: only-pod-stops-for-swap
  statefulSet: {}
  targetPort: 80
  pod: &outlivesSignal
    containers: [{name: app, args: ["on_stop() { is_new || checkpoint; }; serve"], readinessProbe: *probe}]
  facts: [rollout, serves, request-at-checkpoint]

- name: only-pod-stops-for-recreate
  deployment: {strategy: {type: Recreate}}
  targetPort: 80
  pod: *outlivesSignal
  facts: [rollout, serves, request-at-checkpoint]

- name: pod-stops-beside-ready-pod
  deployment: {}
  targetPort: 80
  pod: *outlivesSignal
  facts: [rollout, serves, requests, request-at-checkpoint]

- name: only-pod-starts
  statefulSet: {}
  targetPort: 80
  pod:
    containers: [{name: app, args: ["on_stop() { :; }; is_new && checkpoint; serve"], readinessProbe: *probe}]
  facts: [rollout, serves, request-at-checkpoint]
  differences:
    request-at-checkpoint: {result: version 2, reason: "Without a ready pod, a connection waits instead of being refused."}

- name: unprobed-slow-start
  deployment: {}
  targetPort: 80
  pod: &migrates
    containers: [{name: app, args: ["is_new && migrate 20; serve"]}]
  facts: [rollout, serves, requests, interrupted-starts]
  differences:
    requests: {result: none fail, reason: The old pod serves until a new pod listens on the target port.}

- name: unprobed-without-service
  deployment: {}
  pod: *migrates
  facts: [rollout, interrupted-starts]

- name: unprobed-never-listens
  deployment: {progressDeadlineSeconds: 30}
  targetPort: 80
  pod:
    containers: [{name: app, args: ["is_new && idle; serve"]}]
  facts: [rollout, serves, requests]
  differences:
    rollout: {result: reported as failed, reason: "The previous version listened, so a pod that does not listen is not available."}
    serves: {result: version 1, reason: The old pod stays until a new pod is available.}
    requests: {result: none fail, reason: The Service prefers the pod that listens.}

- name: unprobed-new-port
  deployment: {}
  targetPort: 8VERSION
  pod:
    containers: [{name: app, args: [serve /tmp 8$version]}]
  facts: [rollout, serves]

# Old pods that stop slowly.
- name: slow-stop
  deployment: {progressDeadlineSeconds: 45}
  pod: &stopsSlowly
    containers: [{name: app, args: ["on_stop() { is_new || pause 55; }; serve"], readinessProbe: *probe}]
  facts: [rollout]

- name: slow-stop-recreate
  deployment: {progressDeadlineSeconds: 45, strategy: {type: Recreate}}
  pod: *stopsSlowly
  facts: [rollout]

- name: forbid-after-deadline
  cronJob: {schedule: "@every 5s", concurrencyPolicy: Forbid, jobTemplate: {spec: {activeDeadlineSeconds: 25}}}
  pod: &job
    restartPolicy: Never
    containers: [{name: app, args: [run_job]}]
  facts: [overlap]

- name: job-edit
  job: {}
  pod: *job
  facts: [overlap]
  differences:
    overlap: {result: runs do not overlap, reason: "Kubernetes cannot edit a Job, and kubectl apply --force creates an unrelated Job."}

# The new time lies between the CronJob's creation and the edit.
- name: schedule-edit
  cronJob: {schedule: "THIS_MINUTE * * *", timeZone: Etc/UTC}
  edit: reschedule
  pod: *job
  facts: [starts]
