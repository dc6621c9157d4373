# After a change: helm template shop chart > helm.yaml
apiVersion: v2
name: hooks
version: 1.0.0
