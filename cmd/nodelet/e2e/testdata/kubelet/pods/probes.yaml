# A container has initialDelaySeconds + failureThreshold x periodSeconds to start.
- name: time-to-start
  spec:
    containers:
    - name: liveness
      args: [sleep 6; touch /tmp/up; await /tmp/passed]
      livenessProbe: &up
        exec: {command: [sh, -c, test -e /tmp/up && touch /tmp/passed]}
        periodSeconds: 20
        failureThreshold: 1
        timeoutSeconds: 30
    - name: startup
      args: [sleep 6; touch /tmp/up; await /tmp/passed]
      startupProbe: *up

- name: probes
  spec:
    containers:
    - name: failed-liveness
      args: ['trap "wc -l < /tmp/runs; exit 3" TERM; sleep 999 & wait']
      livenessProbe:
        exec: {command: [sh, -c, "echo >> /tmp/runs; false"]}
        periodSeconds: 2
        timeoutSeconds: 30
        terminationGracePeriodSeconds: 30
    - name: failed-startup
      args: ['trap "wc -l < /tmp/runs; exit 3" TERM; sleep 999 & wait']
      # A run of a second leaves no room for nodelet's repetitions, whose number would depend on the machine's speed.
      startupProbe:
        exec: {command: [sh, -c, "echo >> /tmp/runs; sleep 1; false"]}
        periodSeconds: 2
        timeoutSeconds: 30
        terminationGracePeriodSeconds: 30
    - name: timeout
      args: [sleep 999]
      livenessProbe: {exec: {command: [sleep, "60"]}, periodSeconds: 1, failureThreshold: 1}
    - name: missing-program
      args: [sleep 999]
      livenessProbe: {exec: {command: [/missing]}, periodSeconds: 3, failureThreshold: 1, timeoutSeconds: 30}
    - name: startup-comes-first
      args: [sleep 3; touch /tmp/up; await /tmp/probed; cat /tmp/probed]
      startupProbe: {exec: {command: [test, -e, /tmp/up]}, periodSeconds: 2, failureThreshold: 99, timeoutSeconds: 30}
      livenessProbe:
        exec: {command: [sh, -c, "ls /tmp/up > /tmp/new 2>&1; mv -n /tmp/new /tmp/probed"]}
        periodSeconds: 2
        timeoutSeconds: 30
    - name: variables-in-command
      env: [{name: PLAIN, value: plain}, {name: FIELD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}, {name: BOTH, value: $(PLAIN)}]
      args: [await /tmp/probed; cat /tmp/probed]
      readinessProbe:
        exec: {command: [sh, -c, "echo '[$(PLAIN)] [$(FIELD)] [$(BOTH)]' $FIELD > /tmp/new; mv /tmp/new /tmp/probed"]}
        periodSeconds: 2
        timeoutSeconds: 30
    - name: http-request
      args: [request 8080]
      ports: [{name: web, containerPort: 8080}]
      readinessProbe: {httpGet: {port: web, path: "health?a=b"}, periodSeconds: 2, timeoutSeconds: 3}
    - name: http-headers
      args: [request 8081]
      readinessProbe:
        httpGet:
          port: 8081
          httpHeaders: [{name: host, value: shop.example}, {name: Accept, value: ""}, {name: User-Agent, value: own}, {name: X, value: a}, {name: X, value: b}]
        periodSeconds: 2
        timeoutSeconds: 3
    - name: http-redirect
      args: [mkdir -p /www/moved; touch /www/moved/index.html; exec httpd -f -p 8082 -h /www]
      readinessProbe: {httpGet: {port: 8082, path: /moved}, periodSeconds: 2, timeoutSeconds: 30}
    - name: http-not-found
      args: [exec httpd -f -p 8083 -h /tmp]
      livenessProbe: {httpGet: {port: 8083, path: /missing}, periodSeconds: 1, timeoutSeconds: 30}
    - name: tcp
      args: [exec httpd -f -p 8084]
      readinessProbe: {tcpSocket: {port: 8084}, periodSeconds: 2, timeoutSeconds: 30}
    - name: tcp-on-loopback
      args: ["exec httpd -f -p 127.0.0.1:8085"]
      livenessProbe: {tcpSocket: {port: 8085}, periodSeconds: 1, timeoutSeconds: 30}
    - name: unknown-port-name
      args: [sleep 999]
      livenessProbe: {httpGet: {port: missing}, periodSeconds: 1, failureThreshold: 1}
  differences:
    failed-liveness: &oneMore
      result: 4; exit 3
      reason: nodelet probes once more, at the container's start, and does not count a failure of that run.
    failed-startup: *oneMore
    variables-in-command:
      result: "[plain] [$(FIELD)] [plain] probes; exit 0"
      reason: The kubelet expands a valueFrom variable to nothing, and does not expand a reference within a value.
    http-request:
      result: "Accept: */*; Connection: close; GET /health?a=b HTTP/1.1; Host: POD:8080; User-Agent: kube-probe/1.37 nodelet/X; exit 0"
      reason: The User-Agent also names nodelet.
