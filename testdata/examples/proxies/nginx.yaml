# nginx as a sidecar that is upgraded without downtime and without a handover script. Both
# slots listen on port 8080 with SO_REUSEPORT. Once the new one is ready, the old one gets
# the image's stop signal, SIGQUIT: it stops listening and finishes its requests.
#
# Change nginx:1.28 to nginx:1.30, or edit the ConfigMap, and run
# `nodelet apply -f nginx.yaml --wait`. `nodelet help sidecars` says which connections close.
apiVersion: v1
kind: ConfigMap
metadata:
  name: nginx
data:
  nginx.conf: |
    user nginx;
    error_log stderr notice;
    events {}
    http {
      access_log off;
      server {
        listen 8080 reuseport;
        location = /proxy-ready {
          return 200;
        }
        location / {
          proxy_pass http://127.0.0.1:8000;
          proxy_set_header Host $http_host;
          proxy_buffering off;
          add_header X-Config one;
        }
      }
    }
---
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata:
  name: nginx
  annotations:
    nodelet.dev/drain-seconds: "60" # then the old slot is killed, with its open connections
    nodelet.dev/on-failure: Rollback
spec:
  selector:
    matchLabels:
      proxy: nginx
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
    image: nginx:1.28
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
    - name: nginx-config
      mountPath: /etc/nginx/nginx.conf
      subPath: nginx.conf
  volumes:
  - name: nginx-config
    configMap:
      name: nginx
---
# The application. /cgi-bin/count?10 streams one line a second for 10 seconds.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: behind-nginx
spec:
  replicas: 2
  selector:
    matchLabels:
      app: behind-nginx
  template:
    metadata:
      labels:
        app: behind-nginx
        proxy: nginx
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
