{{- $installed := lookup "v1" "Secret" .Release.Namespace "db" }}
apiVersion: v1
kind: Secret
metadata: {name: db}
data:
  PGPASSWORD: {{ dig "data" "PGPASSWORD" (randAlphaNum 16 | b64enc) $installed | quote }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: db}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec:
  selector: {app: db}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      serviceAccountName: db
      securityContext: {runAsUser: 65534, fsGroup: 65534}
      containers:
      - name: main
        image: nodelet.local/postgres:1
        env: [{name: PGDATA, value: /data/pg}]
        envFrom: [{secretRef: {name: db}}]
        command:
        - sh
        - -ec
        - |
          if [ ! -d $PGDATA ]; then
            echo "$PGPASSWORD" | initdb -N -U app -A scram-sha-256 --pwfile /dev/stdin
            echo 'host all all all scram-sha-256' >> $PGDATA/pg_hba.conf
          fi
          chmod 700 $PGDATA
          exec postgres -h 0.0.0.0 -k '' -N {{ .Values.maxConnections }}
        ports: [{containerPort: 5432}]
        readinessProbe:
          exec: {command: [psql, -h, 127.0.0.1, -U, app, postgres, -c, select 1]}
          periodSeconds: 1
          timeoutSeconds: 5
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: seed
  annotations: {helm.sh/hook: post-install}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: main
        image: nodelet.local/postgres:1
        env: [{name: PGCONNECT_TIMEOUT, value: "2"}]
        envFrom: [{secretRef: {name: db}}]
        command:
        - sh
        - -c
        - |
          sql='create table if not exists seeds (n int); insert into seeds values ({{ .Values.maxConnections }})'
          until psql -h db -U app postgres -c "$sql"; do sleep 1; done
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: db}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: db}}}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress, Egress]
  ingress: [{ports: [{port: 5432}]}]
  egress: [{}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: db}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: db, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: db}
subjects: [{kind: ServiceAccount, name: db, namespace: {{ .Release.Namespace }}}]
---
apiVersion: example.com/v1
kind: ClusterBackup
metadata: {name: nightly}
spec: {schedule: "0 3 * * *"}
{{- if .Values.autoscaling }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: db}
spec: {maxReplicas: 1, scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: db}}
{{- end }}
