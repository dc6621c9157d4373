# Caddy serves two host names over HTTPS, and obtains and renews their certificates.
apiVersion: v1
kind: ConfigMap
metadata: {name: caddy}
data:
  Caddyfile: |
    {
      admin off # otherwise every user of the machine could reconfigure Caddy
    }
    shop.example.com {
      reverse_proxy web:8080 {
        lb_try_duration 30s # a request waits while the application restarts
      }
    }
    blog.example.com {
      reverse_proxy blog:80 {
        lb_try_duration 30s
      }
    }
---
apiVersion: v1
kind: PersistentVolumeClaim # the certificates and their keys
metadata: {name: caddy}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}
---
apiVersion: batch/v1
kind: Job # checks an edit before the running Caddy stops
metadata:
  name: caddy-validate
  annotations: {helm.sh/hook: "pre-install,pre-upgrade"}
spec:
  backoffLimit: 0
  template:
    spec:
      enableServiceLinks: false
      restartPolicy: Never
      containers:
      - name: validate
        image: caddy:2.11 # the same as in the Deployment
        command: [caddy, validate, --config, /etc/caddy/Caddyfile]
        volumeMounts: [{name: config, mountPath: /etc/caddy}]
      volumes: [{name: config, configMap: {name: caddy}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: caddy
  annotations: {nodelet.dev/on-failure: Rollback} # also after a new image has run with the claim
spec:
  selector: {matchLabels: {app: caddy}}
  template:
    metadata:
      labels: {app: caddy}
      annotations: {nodelet.dev/restart-on-change: "true"} # Caddy reads its file only when it starts
    spec:
      hostNetwork: true # IPv4 and IPv6, and the clients' own addresses
      dnsPolicy: ClusterFirstWithHostNet # resolves the names of Services
      enableServiceLinks: false
      terminationGracePeriodSeconds: 5 # a long download must not delay the restart
      containers:
      - name: caddy
        image: caddy:2.11
        ports: [{containerPort: 80}, {containerPort: 443}, {containerPort: 443, protocol: UDP}]
        readinessProbe: {tcpSocket: {port: 443}, periodSeconds: 2}
        volumeMounts: [{name: config, mountPath: /etc/caddy}, {name: data, mountPath: /data}]
      volumes:
      - {name: config, configMap: {name: caddy}}
      - {name: data, persistentVolumeClaim: {claimName: caddy}}
