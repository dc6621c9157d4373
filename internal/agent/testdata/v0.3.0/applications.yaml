--- # database.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: database, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      containers:
      - name: main
        image: "app:1"
        volumeMounts: [{name: data, mountPath: /data}]
        envFrom: [{secretRef: {name: database}}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: database}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: database, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Secret
metadata: {name: database, namespace: shop, annotations: {helm.sh/resource-policy: keep}}
stringData: {WORD: example}
--- # edited.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: edited, namespace: shop}
spec:
  backoffLimit: 0
  template:
    spec:
      containers:
      - name: main
        image: "app:2"
        command: [sleep, "86400"]
      restartPolicy: Never
      terminationGracePeriodSeconds: 90
--- # evicted.yaml
apiVersion: v1
kind: Pod
metadata: {name: evicted, namespace: shop}
spec:
  containers:
  - name: main
    image: "app:1"
    resources: {limits: {ephemeral-storage: 1Mi}}
--- # half-applied.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: half-applied, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: half-applied}}
  template:
    metadata: {labels: {app: half-applied}}
    spec:
      containers:
      - name: main
        image: "app:2"
---
apiVersion: v1
kind: Service
metadata: {name: half-applied, namespace: shop}
spec: {selector: {app: half-applied}, ports: [{port: 70000}]}
--- # kept.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: kept, namespace: shop, annotations: {nodelet.dev/allow-broken-references: "true"}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: kept}}
  template:
    metadata: {labels: {app: kept}}
    spec:
      containers:
      - name: main
        image: "app:2"
        envFrom: [{secretRef: {name: kept-key}}, {secretRef: {name: kept-hook}}]
---
apiVersion: v1
kind: Secret
metadata: {name: kept-hook, namespace: shop, annotations: {helm.sh/hook: "pre-install"}}
stringData: {WORD: second}
--- # lost-secret.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: lost-secret, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: lost-secret}}
  template:
    metadata: {labels: {app: lost-secret}}
    spec:
      containers:
      - name: main
        image: "app:1"
        envFrom: [{secretRef: {name: lost-secret}}]
--- # no-disk.yaml
apiVersion: batch/v1
kind: CronJob
metadata: {name: no-disk, namespace: shop}
spec:
  schedule: "*/5 * * * *"
  timeZone: Etc/UTC
  jobTemplate:
    spec:
      template:
        spec:
          containers:
          - name: main
            image: "task:1"
            volumeMounts: [{name: data, mountPath: /data}]
          restartPolicy: Never
          volumes: [{name: data, hostPath: {path: /mnt/unplugged-disk, type: Directory}}]
--- # no-image.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-image, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: no-image}}
  template:
    metadata: {labels: {app: no-image}}
    spec:
      containers:
      - name: main
        image: "app:missing"
--- # no-key.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: no-key, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: no-key}}
  template:
    metadata: {labels: {app: no-key}}
    spec:
      containers:
      - name: main
        image: "app:1"
        env: [{name: WORD, valueFrom: {secretKeyRef: {name: no-key, key: OTHER}}}]
---
apiVersion: v1
kind: Secret
metadata: {name: no-key, namespace: shop}
stringData: {WORD: example}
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
spec: {selector: {app: partly-installed}, ports: [{port: 70000}]}
--- # pre-stop.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: pre-stop, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: pre-stop}}
  template:
    metadata: {labels: {app: pre-stop}}
    spec:
      containers:
      - name: main
        image: "app:2"
        lifecycle: {preStop: {exec: {command: [sleep, "60"]}}}
      terminationGracePeriodSeconds: 90
--- # pruned.yaml
apiVersion: v1
kind: ConfigMap
metadata: {name: pruned, namespace: shop}
data: {COLOR: blue}
--- # refused.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: refused, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: refused}}
  template:
    metadata: {labels: {app: refused}}
    spec:
      containers:
      - name: main
        image: "app:latest"
--- # restarted.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: restarted, namespace: shop}
spec:
  selector: {matchLabels: {app: restarted}}
  template:
    metadata: {labels: {app: restarted}}
    spec:
      containers:
      - name: main
        image: "app:1"
--- # swapped.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: swapped, namespace: shop}
spec:
  selector: {matchLabels: {app: swapped}}
  template:
    metadata: {labels: {app: swapped}}
    spec:
      containers:
      - name: main
        image: "app:2"
--- # udp.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: udp, namespace: shop}
spec:
  selector: {matchLabels: {app: udp}}
  template:
    metadata: {labels: {app: udp}}
    spec:
      containers:
      - name: main
        image: "app:2"
---
apiVersion: v1
kind: Service
metadata: {name: udp, namespace: shop}
spec: {selector: {app: udp}, ports: [{port: 53, protocol: UDP}]}
--- # undone.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: undone, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: undone}}
  template:
    metadata: {labels: {app: undone}}
    spec:
      containers:
      - name: main
        image: "app:2"
        envFrom: [{secretRef: {name: undone}}]
---
apiVersion: v1
kind: Secret
metadata: {name: undone, namespace: shop}
stringData: {WORD: second}
---
apiVersion: batch/v1
kind: Job
metadata: {name: undone-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec:
  backoffLimit: 0
  template:
    spec:
      containers:
      - name: main
        image: "task:2"
      restartPolicy: Never
--- # vpn-restarting.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: vpn-restarting, namespace: shop}
spec:
  selector: {matchLabels: {app: vpn-restarting}}
  template:
    metadata: {labels: {app: vpn-restarting}}
    spec:
      containers:
      - name: main
        image: "app:1"
        command: [sleep, "86400"]
        securityContext: {capabilities: {add: [NET_ADMIN]}}
--- # vpn.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: vpn, namespace: shop}
spec:
  selector: {matchLabels: {app: vpn}}
  template:
    metadata: {labels: {app: vpn}}
    spec:
      containers:
      - name: main
        image: "app:1"
        securityContext: {capabilities: {add: [NET_ADMIN]}}
