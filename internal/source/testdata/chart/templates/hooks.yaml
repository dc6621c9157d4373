{{- range list "pre-install" "post-install, post-upgrade" "pre-upgrade" "Post-Upgrade,pre-rollback" "pre-delete" "post-delete" "post-rollback" "test" "test-success" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ . | lower | nospace | replace "," "." }}
  annotations:
    helm.sh/hook: {{ quote . }}
{{- end }}
