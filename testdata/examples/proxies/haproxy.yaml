# HAProxy as a sidecar that is upgraded without downtime and without a handover script. Both
# slots listen on port 8080 with SO_REUSEPORT. Once the new one is ready, the old one gets
# the image's stop signal, SIGUSR1: it stops listening and finishes its requests.
#
# Change haproxy:3.0 to haproxy:3.2, or edit the ConfigMap, and run
# `nodelet apply -f haproxy.yaml --wait`. `nodelet help sidecars` says which connections close.
apiVersion: v1
kind: ConfigMap
metadata:
  name: haproxy
data:
  haproxy.cfg: |
    global
      maxconn 400 # needs about twice as many file descriptors
    defaults
      mode http
      timeout connect 5s
      timeout client 1m
      timeout server 1m
      # When stopping, answer one more request on an idle connection instead of closing it.
      option idle-close-on-response
      timeout http-keep-alive 30s
    frontend web
      bind :8080 # HAProxy sets SO_REUSEPORT by default
      monitor-uri /proxy-ready
      http-response set-header X-Config one
      default_backend app
    backend app
      server app 127.0.0.1:8000
---
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata:
  name: haproxy
  annotations:
    nodelet.dev/drain-seconds: "60" # then the old slot is killed, with its open connections
    nodelet.dev/on-failure: Rollback
spec:
  selector:
    matchLabels:
      proxy: haproxy
  patchPodMetadata:
  - annotations:
      nodelet.dev/restart-on-change: proxy # a changed ConfigMap rolls out like a new image
  initContainers:
  # Linux resets the connections that a closing listener has not accepted yet. From 5.14 on, this
  # sysctl of the pod's network moves them to the other slot. To avoid a privileged container, set
  # it in the pod's securityContext.sysctls and list it in the node's allowedUnsafeSysctls.
  - name: migrate-connections
    image: busybox:1.37
    command: ["sysctl", "-e", "-w", "net.ipv4.tcp_migrate_req=1"]
    securityContext:
      privileged: true
  containers:
  - name: proxy
    image: haproxy:3.0
    upgradeStrategy:
      upgradeType: HotUpgrade
      hotUpgradeEmptyImage: registry.k8s.io/pause:3.10
    readinessProbe: # detects a version that runs but does not serve
      httpGet:
        path: /proxy-ready
        port: 8080
      periodSeconds: 2
      timeoutSeconds: 2
    volumeMounts:
    - name: haproxy-config
      mountPath: /usr/local/etc/haproxy/haproxy.cfg
      subPath: haproxy.cfg
  volumes:
  - name: haproxy-config
    configMap:
      name: haproxy
---
# The application. /cgi-bin/count?10 streams one line a second for 10 seconds.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: behind-haproxy
spec:
  replicas: 2
  selector:
    matchLabels:
      app: behind-haproxy
  template:
    metadata:
      labels:
        app: behind-haproxy
        proxy: haproxy
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: app
        image: busybox:1.37
        command:
        - sh
        - -c
        - |
          mkdir -p /www/cgi-bin && cd /www
          echo Hello > index.html
          cat > cgi-bin/count <<'END'
          #!/bin/sh
          printf 'Content-Type: text/plain\r\n\r\n'
          i=0
          while [ $i -lt "$QUERY_STRING" ] && echo $((i += 1)); do sleep 1; done
          END
          chmod +x cgi-bin/count
          exec httpd -f -p 127.0.0.1:8000
