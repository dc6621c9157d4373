# Replaces the StatefulSet of application/shop.yaml, and upgrades PostgreSQL 17 to 18 through a dump. See nodelet help databases.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
  annotations: {nodelet.dev/rollback-volume: data}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations: {nodelet.dev/restart-on-change: "true"}
    spec:
      enableServiceLinks: false
      initContainers:
      - name: dump
        image: postgres:17
        securityContext: {runAsUser: 999, runAsGroup: 999} # the user postgres
        workingDir: /var/lib/postgresql/data
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
        command:
        - sh
        - -ec
        - |
          [ -e PG_VERSION ] && [ ! -e 18/docker ] || exit 0
          pg_ctl start -t 600 -o "-h ''" # without a TCP port, so that no client writes meanwhile
          pg_dumpall -f dump.sql
          pg_ctl stop -t 600
          sed -i '1,/^ALTER ROLE postgres /{/^CREATE ROLE postgres;/d;}' dump.sql # initdb creates this role
      - name: restore
        image: postgres:18
        securityContext: {runAsUser: 999, runAsGroup: 999}
        workingDir: /var/lib/postgresql
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql}]
        command:
        - sh
        - -ec
        - |
          [ -e PG_VERSION ] || exit 0 # the claim is already upgraded, or empty
          if [ ! -e 18/docker ]; then
            rm -rf 18
            initdb -D 18/new
            pg_ctl -D 18/new start -o "-h ''"
            psql -q -v ON_ERROR_STOP=1 -f dump.sql
            pg_ctl -D 18/new stop -t 600
            cp pg_hba.conf pg_ident.conf postgresql.auto.conf 18/new
            sync; mv 18/new 18/docker
          fi
          mkdir -p 17; mv [a-z]* PG_VERSION 17
      containers:
      - name: postgres
        image: postgres:18
        env:
        - {name: POSTGRES_DB, value: shop}
        - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
        readinessProbe: {exec: {command: [pg_isready, -h, 127.0.0.1, -U, postgres]}, periodSeconds: 2, timeoutSeconds: 5}
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
