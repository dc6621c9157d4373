# The objects that a Helm chart of Prometheus installs.
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus, namespace: prometheus}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules:
- {apiGroups: [""], resources: [endpoints, nodes, nodes/metrics, nodes/proxy, pods, services], verbs: [get, list, watch]}
- {nonResourceURLs: [/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: prometheus}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus, namespace: prometheus}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: prometheus}}
  template:
    metadata: {labels: {app.kubernetes.io/name: prometheus}}
    spec:
      serviceAccountName: prometheus
      automountServiceAccountToken: true
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532}
      containers:
      - name: prometheus
        image: nodelet.local/prometheus:1
        securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        command: [prometheus]
        args: [--config.file=/etc/config/prometheus.yml, --storage.tsdb.path=/data]
        ports: [{name: http, containerPort: 9090}]
        readinessProbe: {httpGet: {path: /-/ready, port: http}, periodSeconds: 1, timeoutSeconds: 10}
        volumeMounts: [{name: config, mountPath: /etc/config}, {name: data, mountPath: /data}]
      volumes: [{name: config, configMap: {name: prometheus}}, {name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: prometheus, namespace: prometheus}
spec:
  type: LoadBalancer
  selector: {app.kubernetes.io/name: prometheus}
  ports: [{name: http, port: 9090, targetPort: http}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prometheus, namespace: prometheus}
data:
  prometheus.yml: |
    global: {scrape_interval: 3s}
    scrape_configs:
    - job_name: pods
      kubernetes_sd_configs: [{role: pod}]
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_namespace], regex: prometheus}]
    - job_name: services
      kubernetes_sd_configs: [{role: service}]
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_namespace], regex: prometheus}]
    - job_name: endpoints
      kubernetes_sd_configs: [{role: endpoints}]
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_namespace], regex: prometheus}]
    - job_name: apiservers
      kubernetes_sd_configs: [{role: endpoints}]
      scheme: https
      tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      bearer_token_file: /var/run/secrets/kubernetes.io/serviceaccount/token
      relabel_configs: [{action: keep, source_labels: [__meta_kubernetes_namespace], regex: default}]
    - job_name: nodes
      kubernetes_sd_configs: [{role: node}]
      scheme: https
      tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      bearer_token_file: /var/run/secrets/kubernetes.io/serviceaccount/token
    - job_name: cadvisor
      kubernetes_sd_configs: [{role: node}]
      scheme: https
      tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      bearer_token_file: /var/run/secrets/kubernetes.io/serviceaccount/token
      relabel_configs:
      - {target_label: __address__, replacement: "kubernetes.default.svc:443"}
      - {target_label: __metrics_path__, source_labels: [__meta_kubernetes_node_name], replacement: /api/v1/nodes/$1/proxy/metrics/cadvisor}
