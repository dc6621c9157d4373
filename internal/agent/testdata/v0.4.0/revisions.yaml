--- # other-port.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: other-port, namespace: shop}
spec:
  progressDeadlineSeconds: 60
  strategy: {type: Recreate}
  selector: {matchLabels: {app: other-port}}
  template:
    metadata: {labels: {app: other-port}}
    spec:
      containers:
      - name: main
        image: "server:2"
        ports: [{name: http, containerPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: other-port, namespace: shop}
spec: {selector: {app: other-port}, ports: [{port: 80, targetPort: http}]}
--- # probe-killed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: probe-killed, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: probe-killed}}
  template:
    metadata: {labels: {app: probe-killed}}
    spec:
      containers:
      - name: main
        image: "app:2"
        livenessProbe: {exec: {command: ["false"]}, periodSeconds: 60, failureThreshold: 1}
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
--- # repair.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair}}
  template:
    metadata: {labels: {app: repair}}
    spec:
      containers:
      - name: main
        image: "server:1"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: repair, namespace: shop}
spec: {selector: {app: repair}, ports: [{port: 80}]}
--- # repair-annotated.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-annotated, namespace: shop, annotations: {nodelet.dev/rollback-volume: data}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-annotated}}
  template:
    metadata: {labels: {app: repair-annotated}}
    spec:
      containers:
      - name: main
        image: "server:1"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
        readinessProbe: {exec: {command: ["false"]}, periodSeconds: 60}
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-annotated}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-annotated, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: repair-annotated, namespace: shop}
spec: {selector: {app: repair-annotated}, ports: [{port: 80}]}
--- # repair-held.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-held, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-held}}
  template:
    metadata: {labels: {app: repair-held}}
    spec:
      containers:
      - name: main
        image: "server:1"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-held}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-held, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: repair-held, namespace: shop}
spec: {selector: {app: repair-held}, ports: [{port: 80}]}
--- # repair-settled.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: repair-settled, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: repair-settled}}
  template:
    metadata: {labels: {app: repair-settled}}
    spec:
      containers:
      - name: main
        image: "server:1"
        command: [sleep, "86400"]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: repair-settled}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: repair-settled, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
--- # retry.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: retry, namespace: shop}
spec:
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app: retry}}
  template:
    metadata: {labels: {app: retry}}
    spec:
      containers:
      - name: main
        image: "app:flaky"
--- # secret.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: secret, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: secret}}
  template:
    metadata: {labels: {app: secret}}
    spec:
      containers:
      - name: main
        image: "app:bad"
        envFrom: [{secretRef: {name: secret}}]
---
apiVersion: v1
kind: Secret
metadata: {name: secret, namespace: shop}
stringData: {WORD: second}
--- # stopped.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: stopped, namespace: shop}
spec:
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app: stopped}}
  template:
    metadata: {labels: {app: stopped}}
    spec:
      containers:
      - name: main
        image: "app:bad"
--- # stopped-retry-due.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: stopped-retry-due, namespace: shop}
spec:
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app: stopped-retry-due}}
  template:
    metadata: {labels: {app: stopped-retry-due}}
    spec:
      containers:
      - name: main
        image: "app:bad"
--- # swapped.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: swapped, namespace: shop}
spec:
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app: swapped}}
  template:
    metadata: {labels: {app: swapped}}
    spec:
      containers:
      - name: main
        image: "app:2"
