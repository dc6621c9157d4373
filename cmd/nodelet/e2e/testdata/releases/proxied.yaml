# Version N of the application listens on port 800N, so its proxy needs a new nginx.conf. The test replaces TAG.
apiVersion: v1
kind: ConfigMap
metadata: {name: proxy}
data:
  nginx.conf: |
    daemon off;
    user nobody nogroup;
    pid /tmp/nginx.pid;
    events {}
    http {
      access_log off;
      server {
        listen 8080;
        location / { proxy_pass http://127.0.0.1:800TAG/version; }
      }
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      volumes: [{name: config, configMap: {name: proxy}}]
      containers:
      - name: app
        image: nodelet.local/busybox:TAG
        command: [sh, -c, "trap 'exit 0' TERM; httpd -f -p 800`cat /etc/version` -h /etc & wait $!"]
        readinessProbe:
          exec: {command: [sh, -c, "wget -q -O - 127.0.0.1:800`cat /etc/version`/version"]}
          periodSeconds: 2
          timeoutSeconds: 30
      - name: proxy
        image: nodelet.local/nginx:1
        command: [sh, -c, "trap 'kill -QUIT $!; wait' TERM; nginx -e stderr -c /config/nginx.conf & wait $!"]
        volumeMounts: [{name: config, mountPath: /config}]
        # This probe also passes with an outdated upstream.
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 30}
