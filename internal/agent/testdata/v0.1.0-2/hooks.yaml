--- # installed.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: installed-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: installed, namespace: shop}
spec:
  selector: {matchLabels: {app: installed}}
  template:
    metadata: {labels: {app: installed}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: installed-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}
--- # post-failed.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: post-failed, namespace: shop}
spec:
  selector: {matchLabels: {app: post-failed}}
  template:
    metadata: {labels: {app: post-failed}}
    spec: {containers: [{name: main, image: "app:2"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: post-failed-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:bad"}]}}}
--- # post-running.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: post-running, namespace: shop}
spec:
  selector: {matchLabels: {app: post-running}}
  template:
    metadata: {labels: {app: post-running}}
    spec: {containers: [{name: main, image: "app:2"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: post-running-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:slow"}]}}}
--- # post-succeeded.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: post-succeeded, namespace: shop}
spec:
  selector: {matchLabels: {app: post-succeeded}}
  template:
    metadata: {labels: {app: post-succeeded}}
    spec: {containers: [{name: main, image: "app:2"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: post-succeeded-post, namespace: shop, annotations: {helm.sh/hook: "post-install,post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:2"}]}}}
--- # pre-failed.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: pre-failed-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:bad"}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: pre-failed, namespace: shop}
spec:
  selector: {matchLabels: {app: pre-failed}}
  template:
    metadata: {labels: {app: pre-failed}}
    spec: {containers: [{name: main, image: "app:2"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: pre-failed-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:2"}]}}}
--- # pre-running.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: pre-running-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:slow"}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: pre-running, namespace: shop}
spec:
  selector: {matchLabels: {app: pre-running}}
  template:
    metadata: {labels: {app: pre-running}}
    spec: {containers: [{name: main, image: "app:2"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: pre-running-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:2"}]}}}
--- # rolled-back.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: rolled-back-pre, namespace: shop, annotations: {helm.sh/hook: "pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:2"}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: rolled-back, namespace: shop}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: rolled-back}}
  template:
    metadata: {labels: {app: rolled-back}}
    spec: {containers: [{name: main, image: "app:bad"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: rolled-back-post, namespace: shop, annotations: {helm.sh/hook: "post-install,post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:2"}]}}}
--- # undone.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: undone-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: undone, namespace: shop}
spec:
  selector: {matchLabels: {app: undone}}
  template:
    metadata: {labels: {app: undone}}
    spec: {containers: [{name: main, image: "app:1"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: undone-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:1"}]}}}
--- # upgraded.yaml
apiVersion: batch/v1
kind: Job
metadata: {name: upgraded-pre, namespace: shop, annotations: {helm.sh/hook: "pre-install,pre-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:3"}]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: upgraded, namespace: shop}
spec:
  selector: {matchLabels: {app: upgraded}}
  template:
    metadata: {labels: {app: upgraded}}
    spec: {containers: [{name: main, image: "app:3"}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: upgraded-post, namespace: shop, annotations: {helm.sh/hook: "post-upgrade"}}
spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, containers: [{name: main, image: "task:3"}]}}}
