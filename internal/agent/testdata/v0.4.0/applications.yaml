--- # all-three.yaml
apiVersion: v1
kind: Pod
metadata: {name: all-three, namespace: shop}
spec:
  containers: [{name: main, image: "app:1"}]
  hostAliases: [{ip: 192.0.2.10, hostnames: [db.example, cache.example]}]
  dnsPolicy: Default
  hostNetwork: true
--- # dns-default.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: dns-default, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: dns-default}}
  template:
    metadata: {labels: {app: dns-default}}
    spec:
      containers:
      - name: main
        image: "app:1"
      dnsPolicy: Default
--- # host-aliases.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: host-aliases, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: host-aliases}}
  template:
    metadata: {labels: {app: host-aliases}}
    spec:
      containers:
      - name: main
        image: "app:1"
      hostAliases: [{ip: 192.0.2.10, hostnames: [db.example, cache.example]}]
--- # host-network.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: host-network, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: host-network}}
  template:
    metadata: {labels: {app: host-network}}
    spec:
      containers:
      - name: main
        image: "app:1"
      hostNetwork: true
--- # native-sidecar.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: native-sidecar, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: native-sidecar}}
  template:
    metadata: {labels: {app: native-sidecar}}
    spec:
      containers:
      - name: main
        image: "app:1"
      initContainers: [{name: side, image: "side:1", restartPolicy: Always}]
--- # node-port.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: node-port, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: node-port}}
  template:
    metadata: {labels: {app: node-port}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: v1
kind: Service
metadata: {name: node-port, namespace: shop}
spec:
  type: NodePort
  selector: {app: node-port}
  ports: [{name: fixed, port: 80, nodePort: 30080}, {name: allocated, port: 81, targetPort: 80}]
--- # partly-installed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: partly-installed, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: partly-installed}}
  template:
    metadata: {labels: {app: partly-installed}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: v1
kind: Service
metadata: {name: partly-installed, namespace: shop}
spec: {selector: {app: partly-installed}, ports: [{port: 0}]}
--- # policy.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: policy, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: policy}}
  template:
    metadata: {labels: {app: policy}}
    spec:
      containers:
      - name: main
        image: "server:1"
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: policy, namespace: shop}
spec:
  podSelector: {matchLabels: {app: policy}}
  ingress: [{ports: [{port: 80}]}]
--- # reinstalled.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: reinstalled, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: reinstalled}}
  template:
    metadata: {labels: {app: reinstalled}}
    spec:
      containers:
      - name: main
        image: "app:1"
---
apiVersion: v1
kind: Secret
metadata: {name: reinstalled, namespace: shop, annotations: {helm.sh/hook: pre-install}}
stringData: {WORD: second}
--- # rejected.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: rejected, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: rejected}}
  template:
    metadata: {labels: {app: rejected}}
    spec:
      containers:
      - name: main
        image: "app:2"
---
apiVersion: v1
kind: Service
metadata: {name: rejected, namespace: shop}
spec: {selector: {app: rejected}, ports: [{port: 0}]}
