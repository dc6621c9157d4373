#!/usr/bin/env bash
# Runs on the machine: kubeadm's prerequisites, and the drop-in of its package.
set -euo pipefail

echo net.ipv4.ip_forward=1 >/etc/sysctl.d/kubernetes.conf
sysctl -p /etc/sysctl.d/kubernetes.conf
# kubeadm and Service IPs need a default route, which an isolated machine lacks.
if [ -z "$(ip -4 route show default)" ]; then
	device=$(ip -4 -o address show scope global | awk '{ print $2; exit }')
	dropins=$(networkctl status "$device" | sed -n 's/.*Network File: //p').d
	mkdir -p "$dropins"
	printf '[Network]\nDefaultRouteOnDevice=yes\n' >"$dropins/route.conf"
	ip route add default dev "$device"
fi

cat >/etc/containerd/config.toml <<END
version = 2
[plugins.'io.containerd.grpc.v1.cri']
sandbox_image = '$(kubeadm config images list --config /etc/kubeadm/kubeadm.yaml | grep /pause:)'
cni = {bin_dir = '/usr/lib/cni', conf_template = '/etc/containerd/cni.template'}
[plugins.'io.containerd.grpc.v1.cri'.containerd.runtimes.runc]
runtime_type = 'io.containerd.runc.v2'
options = {SystemdCgroup = true}
END
systemctl restart containerd

install -D -m 0644 /dev/stdin /usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf <<'END'
[Service]
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
ExecStart=
ExecStart=/usr/bin/kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \
  --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS
END

# The test images ignore SIGTERM, so systemd would wait 90 seconds for them at each shutdown.
install -D -m 0644 /dev/stdin /etc/systemd/system.conf.d/stop.conf <<<$'[Manager]\nDefaultTimeoutStopSec=5s'
systemctl daemon-reexec

# An emulated machine starts the control plane in minutes, and may miss many probes meanwhile.
for component in etcd kube-apiserver kube-controller-manager kube-scheduler; do
	probe='{periodSeconds: 30, timeoutSeconds: 60, failureThreshold: 40}'
	echo "spec: {containers: [{name: $component, startupProbe: $probe, livenessProbe: $probe}]}" >"/etc/kubeadm/patches/$component.yaml"
done
sed -i 's/startupProbe:/readinessProbe: {periodSeconds: 10}, &/' /etc/kubeadm/patches/{etcd,kube-apiserver}.yaml
