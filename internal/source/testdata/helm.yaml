
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: pre-install
  annotations:
    helm.sh/hook: "pre-install"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: post-install.post-upgrade
  annotations:
    helm.sh/hook: "post-install, post-upgrade"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: pre-upgrade
  annotations:
    helm.sh/hook: "pre-upgrade"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: post-upgrade.pre-rollback
  annotations:
    helm.sh/hook: "Post-Upgrade,pre-rollback"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: pre-delete
  annotations:
    helm.sh/hook: "pre-delete"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: post-delete
  annotations:
    helm.sh/hook: "post-delete"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: post-rollback
  annotations:
    helm.sh/hook: "post-rollback"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: test
  annotations:
    helm.sh/hook: "test"
---
# Source: hooks/templates/hooks.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: test-success
  annotations:
    helm.sh/hook: "test-success"

