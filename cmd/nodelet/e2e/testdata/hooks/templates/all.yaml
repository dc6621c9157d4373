apiVersion: v1
kind: ConfigMap
metadata:
  name: schema
  annotations: {helm.sh/hook: "pre-install,pre-upgrade", helm.sh/hook-weight: "-5"}
data: {VERSION: "{{ .Values.version }}"}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: backup-{{ randAlpha 6 | lower }}
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-weight: "1", helm.sh/hook-delete-policy: hook-succeeded}
spec:
  template:
    spec:
      restartPolicy: Never
      hostNetwork: true
      volumes: [{name: data, hostPath: {path: "{{ .Values.data }}"}}]
      containers:
      - name: backup
        image: "{{ .Values.image }}"
        command: [sh, -c, "echo backup-of-$(cat /data/schema) >> /data/runs"]
        volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: a-migration
  annotations: {helm.sh/hook: "pre-install,pre-upgrade", helm.sh/hook-weight: "2"}
spec:
  template:
    spec:
      restartPolicy: Never
      hostNetwork: true
      volumes: [{name: data, hostPath: {path: "{{ .Values.data }}"}}]
      containers:
      - name: migrate
        image: "{{ .Values.image }}"
        command: [sh, -c, "echo migrate-{{ .Values.version }} >> /data/runs; echo $VERSION > /data/schema"]
        envFrom: [{configMapRef: {name: schema}}]
        volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: smoke-test
  annotations: {helm.sh/hook: post-upgrade}
spec:
  template:
    spec:
      restartPolicy: Never
      hostNetwork: true
      volumes: [{name: data, hostPath: {path: "{{ .Values.data }}"}}]
      containers:
      - name: test
        image: "{{ .Values.image }}"
        command: [sh, -c, "echo test-{{ .Values.version }}-meets-$(wget -qO- 127.0.0.1:8080) >> /data/runs"]
        volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      hostNetwork: true
      volumes: [{name: data, hostPath: {path: "{{ .Values.data }}"}}]
      containers:
      - name: web
        image: "{{ .Values.image }}"
        command:
        - sh
        - -c
        - |
          [ $(cat /data/schema) -ge {{ .Values.version }} ] && [ -z "{{ .Values.crash }}" ] || exit 1
          echo {{ .Values.version }} > /tmp/index.html
          exec httpd -f -p 8080 -h /tmp
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data, readOnly: true}]
