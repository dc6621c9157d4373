# The application of TestRealBadUpdate. The test replaces TAG.
apiVersion: v1
kind: ConfigMap
metadata: {name: front}
data:
  nginx.conf: |
    daemon off;
    user nobody nogroup;
    pid /tmp/nginx.pid;
    events {}
    http {
      access_log off;
      proxy_next_upstream off;
      server {
        listen 8080;
        location = /version { root /etc; }
        location / { proxy_pass http://backend/version; }
      }
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: front}
spec:
  replicas: 1
  selector: {matchLabels: {app: front}}
  template:
    metadata: {labels: {app: front}}
    spec:
      volumes: [{name: config, configMap: {name: front}}]
      containers:
      - name: nginx
        image: nodelet.local/nginx:TAG
        # QUIT is the graceful stop of nginx, and the stop signal of its official image.
        command: [sh, -c, "trap 'kill -QUIT $!; wait' TERM; nginx -e stderr -c /config/nginx.conf & wait $!"]
        volumeMounts: [{name: config, mountPath: /config}]
        readinessProbe: {httpGet: {port: 8080, path: /version}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: backend}
data:
  nginx.conf: |
    daemon off;
    user nobody nogroup;
    pid /tmp/nginx.pid;
    events {}
    http {
      access_log off;
      server { listen 8080; root /etc; }
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: backend}
spec:
  replicas: 2
  strategy: {rollingUpdate: {maxUnavailable: 1}}
  selector: {matchLabels: {app: backend}}
  template:
    metadata: {labels: {app: backend}}
    spec:
      volumes: [{name: config, configMap: {name: backend}}]
      containers:
      - name: nginx
        image: nodelet.local/nginx:TAG
        command: [sh, -c, "trap 'kill -QUIT $!; wait' TERM; nginx -e stderr -c /config/nginx.conf & wait $!"]
        volumeMounts: [{name: config, mountPath: /config}]
        readinessProbe: {httpGet: {port: 8080, path: /version}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, annotations: {nodelet.dev/on-failure: Hold}}
spec:
  replicas: 2 # independent shards
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
  template:
    # The annotation makes each update replace the pods, so only the claims can carry the data.
    metadata: {labels: {app: redis}, annotations: {release: "TAG"}}
    spec:
      containers:
      - name: redis
        image: nodelet.local/redis:TAG
        command: [sh, -c, "exec redis-server --dir /data --appendonly yes --appendfsync always --protected-mode no"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: [redis-cli, -e, dbsize]}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: v1
kind: Service
metadata: {name: front}
spec: {clusterIP: 10.96.0.80, selector: {app: front}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: backend}
spec: {selector: {app: backend}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {clusterIP: 10.96.0.81, selector: {app: redis}, ports: [{port: 6379}]}
