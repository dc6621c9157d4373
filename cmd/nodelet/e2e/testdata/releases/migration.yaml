# PostgreSQL, whose images 2 and 3 begin to move the rows to a new table. Image 2 stops there. Image 3 serves until /out/poison exists.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: notes}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: db
  annotations: {nodelet.dev/rollback-volume: data}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsUser: 65534}
      volumes: [{name: out, hostPath: {path: OUT}}, {name: data, persistentVolumeClaim: {claimName: notes}}]
      initContainers:
      - name: migrate
        image: nodelet.local/postgres:TAG
        env: [{name: PGDATA, value: /data/pg}]
        command:
        - sh
        - -ec
        - |
          [ -d $PGDATA ] || initdb -U app --wal-segsize=1
          rm -f $PGDATA/postmaster.pid /out/.s.PGSQL*
          [ $VERSION != 1 ] || exit 0
          postgres --single -c exit_on_error=on postgres <<END
          create table if not exists migrated (n int)
          with moved as (delete from t where n % 2 = 0 returning n) insert into migrated select n from moved
          END
          touch /data/migrated; sync /data/migrated /data; echo $VERSION >>/out/migrations
          [ $VERSION = 3 ]
        volumeMounts: [{name: out, mountPath: /out}, {name: data, mountPath: /data}]
      containers:
      - name: main
        image: nodelet.local/postgres:TAG
        env: [{name: PGDATA, value: /data/pg}]
        command: [sh, -ec, "[ $VERSION = 1 ] || [ ! -e /out/poison ] || exit 1; exec postgres -h '' -k /out"]
        readinessProbe: {exec: {command: [pg_isready, -h, /out, -U, app, -d, postgres]}, periodSeconds: 1, timeoutSeconds: 30}
        volumeMounts: [{name: out, mountPath: /out}, {name: data, mountPath: /data}]
