# A sidecar for each web server. It requests the page and logs the answer.
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata:
  name: monitor
  annotations: {nodelet.dev/existing-pods: Inject} # by default, only new pods get the sidecar
spec:
  selector: {matchLabels: {app: web}}
  containers:
  - name: monitor
    image: demo.local/monitor:1
    upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: "demo.local/idle:1"}
