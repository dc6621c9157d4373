# Installs the node's side of the add-ons in addons_test.go.
# shellcheck shell=bash
mkdir -p /var/lib/kubelet/plugins_registry /opt/driver /etc/cdi

# An export is the local directory of the same path.
cat > /sbin/mount.nfs <<'END'
#!/bin/sh
echo "$4" | tr , '\n' | sort | xargs > "${1#*:}/options"
exec mount --bind "${1#*:}" "$2"
END

cat > /usr/lib/cni/record <<'END'
#!/bin/sh
exec curl -fsS --unix-socket /run/cni.sock -H "Args: IFNAME=$CNI_IFNAME;$CNI_ARGS" --data-binary @- "http://localhost/$CNI_COMMAND"
END
chmod +x /sbin/mount.nfs /usr/lib/cni/record
capabilities='"portMappings": true, "bandwidth": true, "dns": true, "cgroupPath": true'
sed -i "/portmap/s/\$/, {\"type\": \"record\", \"capabilities\": {$capabilities}}/" /etc/containerd/cni.template

cat > /etc/cdi/fake.yaml <<'END'
{cdiVersion: 0.5.0, kind: example.com/fake, devices: [{name: full, containerEdits: {env: [CDI=1]}}]}
END

setsid -f csidriver -nodeid node -endpoint /run/csi.sock -statedir /var/lib/csi &> /var/log/csidriver.log
