# The policy controller of kube-router, as version 0.5.0 installed it. It needs podAPIAccess and the module br_netfilter.
apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-router, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: kube-router}
rules:
- {apiGroups: [""], resources: [namespaces, nodes, pods, services], verbs: [get, list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: kube-router}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: kube-router}
subjects: [{kind: ServiceAccount, name: kube-router, namespace: kube-system}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-router, namespace: kube-system}
spec:
  selector:
    matchLabels: {app: kube-router}
  template:
    metadata:
      labels: {app: kube-router}
    spec:
      serviceAccountName: kube-router
      priorityClassName: system-node-critical
      hostNetwork: true
      containers:
      - name: kube-router
        image: nodelet.local/kube-router:1
        command: [kube-router]
        args:
        - --run-firewall=true
        - --run-router=false # the CNI plugin connects the pods
        - --run-service-proxy=false # nodelet routes the Services
        - --service-cluster-ip-range=10.96.0.0/12 # the value of services.clusterIPRange
        - --health-addr=127.0.0.1
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          capabilities: {add: [NET_ADMIN, NET_RAW]}
        livenessProbe:
          httpGet: {host: 127.0.0.1, port: 20244, path: /healthz}
        # Without this kernel setting, traffic between the pods of a bridge bypasses the rules, and kube-router reports no error.
        readinessProbe:
          exec: {command: [grep, -qx, "1", /proc/sys/net/bridge/bridge-nf-call-iptables]}
