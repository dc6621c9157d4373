- name: slow-post-start
  spec:
    containers:
    - name: probes-wait
      args: [await /tmp/probed; cat /tmp/probed]
      lifecycle: &slow {postStart: {exec: {command: [sh, -c, sleep 6; touch /tmp/hook]}}}
      livenessProbe: &afterHook
        exec: {command: [sh, -c, "ls /tmp/hook > /tmp/new 2>&1; mv -n /tmp/new /tmp/probed"]}
        periodSeconds: 2
        timeoutSeconds: 30
      readinessProbe: *afterHook

- name: slow-post-start-with-startup
  spec:
    volumes: [{name: tmp, emptyDir: {}}]
    containers:
    - name: probe-waits
      volumeMounts: [{name: tmp, mountPath: /tmp}]
      args: [await /tmp/probed; cat /tmp/probed]
      lifecycle: *slow
      startupProbe: *afterHook
    - {name: next-container-waits, volumeMounts: [{name: tmp, mountPath: /tmp}], args: [ls /tmp/hook]}

- name: hooks
  spec:
    containers:
    - name: post-start-environment
      env: [{name: A, value: a}]
      workingDir: /home
      securityContext: {runAsUser: 1000}
      args: [await /tmp/hook; cat /tmp/hook; sleep 999]
      lifecycle: {postStart: {exec: {command: [sh, -c, "echo '$(A)' $A $PWD `id -u` > /tmp/new; mv /tmp/new /tmp/hook"]}}}
    - name: post-start-sleep
      args: [sleep 999]
      lifecycle: {postStart: {sleep: {seconds: 1}}}
    - name: post-start-fails
      args: [sleep 999]
      lifecycle: {postStart: {exec: {command: ["false"]}}}
    - name: post-start-refused
      args: [sleep 999]
      lifecycle: {postStart: {httpGet: {port: 1}}}
    - name: pre-stop-comes-first
      args: [&stopped 'trap "ls /tmp; exit 3" TERM; sleep 999 & wait']
      lifecycle: {preStop: {exec: {command: [touch, /tmp/hook]}}}
      livenessProbe: &fails {tcpSocket: {port: 1}, periodSeconds: 2, terminationGracePeriodSeconds: 60}
    - name: pre-stop-fails
      args: [*stopped]
      lifecycle: {preStop: {exec: {command: [sh, -c, touch /tmp/hook; false]}}}
      livenessProbe: *fails
    - name: pre-stop-http
      args: [request 8080; exit 3]
      lifecycle: {preStop: {httpGet: {port: 8080, path: /stop}}}
      livenessProbe: *fails
    - name: no-pre-stop-after-exit
      args: [exit 4]
      lifecycle: {preStop: {exec: {command: [sh, -c, echo hook > /proc/1/fd/1]}}}
  differences:
    pre-stop-http:
      result: "Accept: */*; Connection: close; GET /stop HTTP/1.1; Host: POD:8080; User-Agent: kube-lifecycle/1.37; exit 3"
      reason: nodelet sends hooks as it sends probes. It discards the response, so it asks for no compression and keeps no connection.

- name: order
  spec:
    restartPolicy: OnFailure
    volumes: [{name: tmp, emptyDir: {}}]
    initContainers:
    - name: sidecar
      restartPolicy: Always
      volumeMounts: &tmp [{name: tmp, mountPath: /tmp}]
      args: ['trap "exit 0" TERM; sleep 2; touch /tmp/sidecar; sleep 999 & wait']
      startupProbe: {exec: {command: [test, -e, /tmp/sidecar]}, periodSeconds: 1, failureThreshold: 99, timeoutSeconds: 30}
    - {name: init, volumeMounts: *tmp, args: [list /tmp]}
    containers:
    - {name: restarted, volumeMounts: *tmp, args: ['test -e /tmp/ran || { touch /tmp/ran /own; exit 1; }; show /own']}
    - {name: keeps-pod-running, args: [sleep 999]}
