# HAProxy as a sidecar of the tutorial's application, and a Service that leads to it.
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata:
  name: proxy
  annotations:
    nodelet.dev/existing-pods: Inject # by default, only new pods get the sidecar
    nodelet.dev/on-failure: Rollback
    nodelet.dev/drain-seconds: "60" # how long an old proxy may finish its requests
spec:
  selector:
    matchLabels: {app: web}
  containers:
  - name: proxy
    image: haproxy:3.0
    upgradeStrategy:
      upgradeType: HotUpgrade
      hotUpgradeEmptyImage: registry.k8s.io/pause:3.10
    readinessProbe: {httpGet: {port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
    volumeMounts:
    - {name: proxy-config, mountPath: /usr/local/etc/haproxy}
  volumes:
  - {name: proxy-config, configMap: {name: proxy}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: proxy}
data:
  haproxy.cfg: |
    global
      maxconn 400
    listen web
      bind :8080
      mode http
      option idle-close-on-response
      timeout connect 30s
      timeout client 30s
      timeout server 30s
      server app 127.0.0.1:8000
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
