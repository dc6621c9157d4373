#!/usr/bin/env bash
# Tests the package nodelet-kubelet on a dedicated Debian machine with systemd and cgroup v2: installation over the
# package kubelet, kubeadm init, metrics, the Secret cache, an upgrade, a reboot, kubeadm reset and removal.
#
#   VM='ssh root@192.0.2.7' internal/test/vm/kubeadm.sh bin/package bin/tools/kubernetes-1.34.3/bin
#
# $VM and $VM_BOOT are as in run.sh. The machine needs containerd, containernetworking-plugins, iptables and curl, but no
# network: the images are built here, from the programs in the second directory, busybox-static and nft.
#
# Under emulation the API server exceeds its fixed timeouts, such as those of its TLS handshakes. Slow the guest's clock
# with the kernel arguments "tsc=reliable tsc_early_khz=N", where N is four times the host's frequency in kHz.
#
# The result is written to internal/test/vm/kubeadm-result.txt.
set -euo pipefail
packages=${1:?usage: kubeadm.sh PACKAGES PROGRAMS}
programs=$(realpath "${2:?usage: kubeadm.sh PACKAGES PROGRAMS}")
here=$(dirname "$0")
result=$here/kubeadm-result.txt
. "$here/lib.sh"

version=$("$programs/kubeadm" version -o short)
etcd=$("$programs/etcd" --version | sed -n 's/^etcd Version: //p')
fixtures=$here/../kubeadm/etc
apt='DEBIAN_FRONTEND=noninteractive apt-get -y'
script() { on 'bash --norc -eux -o pipefail -c "$(cat)"'; }

step "prepare the machine for kubeadm $version"
tar -cf - -C "$(realpath "$here")" kubeadm -C "$(realpath "$fixtures")" kubeadm/patches containerd/cni.template | on 'tar -C /etc --no-same-owner -xf -'
tar -C "$programs" -chf - kubeadm kubectl | on 'tar -C /usr/bin --no-same-owner -xf -'
(cd "$packages" && tar -cf - nodelet_*_"$(on dpkg --print-architecture)".deb nodelet-kubelet_*.deb) | on 'tar -C /var/tmp -xf -'
"$here/../../../cmd/nodelet/packaging/testdata/kubelet-standin.sh" | on 'cat >/var/tmp/kubelet.deb'
on "sed -i 's/KUBERNETES_VERSION/$version/; s/ETCD_VERSION/$etcd/' /etc/kubeadm/kubeadm.yaml && /etc/kubeadm/prepare.sh"
for name in $(on 'kubeadm config images list --config /etc/kubeadm/kubeadm.yaml') nodelet.local/busybox:1; do
	program=${name##*/} program=${program%:*}
	case $program in
	pause | busybox) image "$name" ;;
	kube-proxy) image "$name" "$programs/$program" /usr/sbin/nft ;;
	*) image "$name" "$programs/$program" ;;
	esac | on 'ctr --namespace k8s.io images import -'
done

step install the packages over the package kubelet
script <<END
$apt install /var/tmp/kubelet.deb
$apt install /var/tmp/nodelet_*.deb /var/tmp/nodelet-kubelet_*.deb
test "\$(dpkg-query -Wf '\${db:Status-Status}' kubelet)" = config-files
test "\$(systemctl is-enabled kubelet)" = enabled
$apt purge kubelet
test "\$(systemctl is-enabled kubelet nodelet | xargs)" = 'enabled disabled'
test "\$(systemctl is-active nodelet)" = inactive
kubelet --version | grep '^Kubernetes $version+nodelet-'
END

step kubeadm init
script <<'END'
kubeadm init --config /etc/kubeadm/kubeadm.yaml
install -D -m 0600 /etc/kubernetes/admin.conf /root/.kube/config
awk '/client-(certificate|key)-data/ { print $2 }' /root/.kube/config | base64 -d >/root/admin.pem
END
until_shows " Ready .* $version\+nodelet-" 'kubectl get nodes'

step a Deployment with a Service, logs and exec
secret=$(od -An -N12 -tx1 /dev/urandom | tr -d ' ')
on 'touch /var/tmp/before-secret'
sed "s/SECRET_VALUE/$secret/" "$here/kubeadm/web.yaml" | on 'kubectl apply -f -'
serves() { until_shows "^$secret$" 'curl -sS --max-time 10 http://10.96.0.80/value'; }
serves
until_shows '^listening$' 'kubectl logs deployment/web'
until_shows '^67108864$' 'kubectl exec deployment/web -- cat /sys/fs/cgroup/memory.max'

step metrics agree with the cgroup of a container
on /etc/kubeadm/metrics.sh

step a Secret is on disk outside etcd only while cacheClusterSecrets is true
secret_is_in() {
	on "find / -xdev -type f -newer /var/tmp/before-secret ! -path '/var/lib/etcd/*' -print0 |
		xargs -0 grep -lsF -e $secret -e $(printf %s "$secret" | base64) || true" | xargs | diff - <(echo "$*")
}
secret_is_in # no file
containers='ctr --namespace k8s.io tasks list | sort'
before=$(on "$containers")
script <<'END'
printf 'apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\ncacheClusterSecrets: true\n' >/etc/nodelet/kubelet.d/secrets.yaml
systemctl restart kubelet
END
until_shows '^listening$' 'kubectl logs deployment/web'
sleep 15 # the agent reads the Secret, and writes its state within seconds
secret_is_in /var/lib/kubelet/state.db
on 'rm /etc/nodelet/kubelet.d/secrets.yaml && systemctl restart kubelet'
until_shows '^listening$' 'kubectl logs deployment/web'
secret_is_in # no file

step reinstall the packages: the agent restarts, and no container does
agent=$(on 'systemctl show -P MainPID kubelet')
on "$apt install --reinstall /var/tmp/nodelet_*.deb /var/tmp/nodelet-kubelet_*.deb"
until_shows '^listening$' 'kubectl logs deployment/web'
test "$(on 'systemctl show -P MainPID kubelet')" != "$agent"
test "$(on 'systemctl is-enabled nodelet; systemctl is-active nodelet' | xargs)" = 'disabled inactive'
diff <(echo "$before") <(on "$containers")

step reboot
reboot_machine
serves
until_shows '^web-.* 1/1 +Running +1 ' 'kubectl get pods'
secret_is_in # no file

step kubeadm reset
script <<'END'
kubeadm reset --force
test -z "$(ls -A /var/lib/kubelet; ctr --namespace k8s.io containers list -q)"
test -z "$(grep -ls kubepods /proc/[0-9]*/cgroup; grep /var/lib/kubelet /proc/self/mountinfo)"
END

step remove and purge the packages
script <<END
$apt remove nodelet-kubelet
test ! -L /usr/bin/kubelet
test "\$(systemctl is-active kubelet)" = inactive
$apt install /var/tmp/nodelet-kubelet_*.deb
test "\$(systemctl is-enabled kubelet)" = enabled
$apt purge nodelet-kubelet nodelet
test -z "\$(find /etc /run /usr /var/lib -xdev -name '*nodelet*' -o -name kubelet.service)"
END

step passed
