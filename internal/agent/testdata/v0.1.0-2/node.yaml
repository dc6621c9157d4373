--- # follower.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: follower, namespace: shop, annotations: {nodelet.dev/follow-tags: "* * * * *"}}
spec:
  selector: {matchLabels: {app: follower}}
  template:
    metadata: {labels: {app: follower}}
    spec: {containers: [{name: main, image: "app:1"}]}
--- # kinds.yaml
apiVersion: v1
kind: Namespace
metadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: privileged}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: daemon, namespace: shop}
spec:
  selector: {matchLabels: {app: daemon}}
  template:
    metadata: {labels: {app: daemon}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: {name: replicas, namespace: shop}
spec:
  replicas: 0
  selector: {matchLabels: {app: replicas}}
  template:
    metadata: {labels: {app: replicas}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: v1
kind: ReplicationController
metadata: {name: controller, namespace: shop}
spec: {replicas: 0, template: {metadata: {labels: {app: controller}}, spec: {containers: [{name: main, image: "app:1"}]}}}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: high}
value: 1000
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec: {capacity: {storage: 1Mi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv/disk}}
---
apiVersion: v1
kind: Service
metadata: {name: external, namespace: shop}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Endpoints
metadata: {name: external, namespace: shop}
subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 80}]}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: external, namespace: shop, labels: {kubernetes.io/service-name: external}}
addressType: IPv4
endpoints: [{addresses: [192.0.2.2]}]
ports: [{port: 80}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: reader, namespace: shop}
--- # pods.yaml
apiVersion: v1
kind: Pod
metadata: {name: stopped, namespace: shop}
spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: v1
kind: Pod
metadata: {name: evicted, namespace: shop}
spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: v1
kind: Pod
metadata: {name: own-users, namespace: shop}
spec: {containers: [{name: main, image: "app:1"}], hostUsers: false}
---
apiVersion: v1
kind: Pod
metadata: {name: device, namespace: shop}
spec: {containers: [{name: main, image: "app:1", resources: {limits: {example.com/gpu: 1}}}]}
--- # pulling.yaml
apiVersion: v1
kind: Pod
metadata: {name: pulling, namespace: shop}
spec: {containers: [{name: main, image: "app:large"}]}
--- # retired.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: retired-2, namespace: shop}
data: {color: blue}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: retired, namespace: shop}
spec:
  paused: true
  selector: {matchLabels: {app: retired}}
  template:
    metadata: {labels: {app: retired}}
    spec:
      containers:
      - name: main
        image: "app:1"
        envFrom: [{configMapRef: {name: retired-2}}]
