# A web server and its database. nginx stands in for your own program.
apiVersion: v1
kind: Secret
metadata: {name: db}
stringData: {password: change-me}
---
apiVersion: apps/v1
kind: StatefulSet # a database: one pod, which keeps its claim
metadata:
  name: db
  annotations: {nodelet.dev/rollback-volume: data} # if a new image fails, the data goes back with the pod
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations: {nodelet.dev/restart-on-change: "true"}
    spec:
      enableServiceLinks: false
      containers:
      - name: postgres
        image: postgres:17
        env:
        - {name: POSTGRES_DB, value: shop}
        - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
        readinessProbe: {exec: {command: [pg_isready, -h, 127.0.0.1, -U, postgres]}, periodSeconds: 2, timeoutSeconds: 5}
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service # other pods reach the database as db:5432
metadata: {name: db}
spec:
  selector: {app: db}
  ports: [{port: 5432}]
---
apiVersion: batch/v1
kind: Job # the migration: it runs after the first start, and before each later release
metadata:
  name: migrate
  annotations: {helm.sh/hook: "post-install,pre-upgrade"}
spec:
  backoffLimit: 0
  template:
    spec:
      enableServiceLinks: false
      restartPolicy: Never
      containers:
      - name: psql
        image: postgres:17
        command: [sh, -c, 'until pg_isready -qh db -U postgres; do sleep 1; done; psql -h db -U postgres shop -c "$SQL"']
        env:
        - {name: SQL, value: "create table if not exists stock (apples integer)"}
        - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: page}
data: {index.html: "Welcome to the shop\n"}
---
apiVersion: apps/v1
kind: Deployment # a server: a new version starts before the old one stops
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations: {nodelet.dev/restart-on-change: "true"} # an edit of the page or the password is a rollout
    spec:
      enableServiceLinks: false
      containers:
      - name: server
        image: nginx:1.27
        ports: [{name: http, containerPort: 80}]
        env:
        - {name: DATABASE_HOST, value: db}
        - {name: DATABASE_PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
        readinessProbe: {httpGet: {path: /, port: http}, periodSeconds: 2, timeoutSeconds: 5}
        volumeMounts: [{name: page, mountPath: /usr/share/nginx/html}]
      volumes: [{name: page, configMap: {name: page}}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer # opens port 8080 on this machine
  selector: {app: web}
  ports: [{port: 8080, targetPort: http}]
