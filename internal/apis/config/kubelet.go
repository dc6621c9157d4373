package config

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	yaml3 "go.yaml.in/yaml/v3"
)

// IgnoredSetting is a field of a KubeletConfiguration, or a part of one, that has no effect.
type IgnoredSetting struct {
	Field  string
	Origin Origin
	Reason string
}

const reasonUnsupportedField = "nodelet does not have this field of KubeletConfiguration"

// supportedPart returns the supported part of a KubeletConfiguration value, and records the rest as ignored. It returns
// nil if the default applies.
func (d *decoder) supportedPart(key, n *yaml3.Node, s *schema, path string) *yaml3.Node {
	if s.kind == kindBool {
		n = kubeletBool(n)
	}
	if selectsDefault(path, n) {
		return nil
	}
	ignore := func(at *yaml3.Node, field, reason string) {
		d.ignored = append(d.ignored, IgnoredSetting{Field: field, Origin: d.origin(at), Reason: reason})
	}
	rest := *n
	rest.Content = nil
	switch path {
	case "cgroupRoot":
		if n.Value == "/" && !d.asKubelet {
			ignore(key, path, "pod cgroups cannot be created directly in the root cgroup")
			return nil
		}
	case "kubeReserved", "systemReserved":
		for i := 0; i+1 < len(n.Content); i += 2 {
			if n.Content[i].Value == "pid" {
				ignore(n.Content[i], join(path, "pid"), "nodelet reserves no process IDs")
				continue
			}
			rest.Content = append(rest.Content, n.Content[i:i+2]...)
		}
		return &rest
	case "enforceNodeAllocatable":
		for i, item := range n.Content {
			if strings.HasPrefix(item.Value, "kube-reserved") || strings.HasPrefix(item.Value, "system-reserved") {
				ignore(item, fmt.Sprintf("%s[%d]", path, i), "nodelet enforces limits only on pods")
				continue
			}
			rest.Content = append(rest.Content, item)
		}
		return &rest
	}
	return n
}

// selectsDefault reports whether a KubeletConfiguration value selects the default. Tools such as kubeadm write zero values for
// unset fields, and the kubelet defaults them.
func selectsDefault(path string, n *yaml3.Node) bool {
	switch path {
	case "fileCheckFrequency", "httpCheckFrequency", "runtimeRequestTimeout", "containerRuntimeEndpoint",
		"podLogsDir", "maxPods", "podPidsLimit", "memorySwap", "memorySwap.swapBehavior", "registryBurst", "logging.format", "imageMinimumGCAge",
		"imagePullCredentialsVerificationPolicy", "evictionPressureTransitionPeriod",
		"address", "port", "nodeStatusReportFrequency", "nodeLeaseDurationSeconds", "authentication.webhook.cacheTTL",
		"authorization.webhook.cacheAuthorizedTTL", "authorization.webhook.cacheUnauthorizedTTL", "healthzBindAddress",
		"containerLogMaxSize", "containerLogMaxFiles", "containerLogMaxWorkers", "containerLogMonitorInterval",
		"shutdownGracePeriod", "shutdownGracePeriodCriticalPods", "shutdownGracePeriodByPodPriority":
		return isZero(n)
	}
	return false
}

// kubeletBool returns true or false for the spellings of YAML 1.1, which the kubelet reads, and otherwise n.
func kubeletBool(n *yaml3.Node) *yaml3.Node {
	var parsed bool
	if n.Kind != yaml3.ScalarNode || n.Style != 0 || n.Tag == "!!null" || n.Decode(&parsed) != nil {
		return n
	}
	canonical := *n
	canonical.Tag, canonical.Value = "!!bool", strconv.FormatBool(parsed)
	return &canonical
}

// isZero reports whether a value is null, 0, a zero duration or empty.
func isZero(n *yaml3.Node) bool {
	if n.Kind != yaml3.ScalarNode {
		return n.Kind != yaml3.AliasNode && len(n.Content) == 0
	}
	switch n.Tag {
	case "!!null":
		return true
	case "!!int":
		return n.Value == "0"
	case "!!str":
		d, err := time.ParseDuration(n.Value)
		return n.Value == "" || (err == nil && d == 0)
	}
	return false
}

// ignore records an unsupported kubelet field, and rejects subfields that the kubelet does not have either. Zero values
// are not recorded, except for the number 0, which may disable a feature.
func (d *decoder) ignore(key, n *yaml3.Node, s *schema, path string) {
	switch {
	case s.kind == kindObject && n.Kind == yaml3.MappingNode:
		d.ignoreObject(n, s, path)
		return
	case s.kind == kindList && s.item.kind == kindObject && n.Kind == yaml3.SequenceNode:
		for _, item := range n.Content {
			if item.Kind == yaml3.MappingNode {
				d.rejectUnknownFields(item, s.item, path+"[]")
			}
		}
	}
	v := policyFor(path)
	switch {
	case isZero(n) && n.Tag != "!!int", n.Kind == yaml3.ScalarNode && kubeletBool(n).Value == v.equivalent:
	case v.rejected && d.asKubelet:
		d.errorf(key, "%s: %s; remove the setting", path, v.reason)
	default:
		d.ignored = append(d.ignored, IgnoredSetting{Field: path, Origin: d.origin(key), Reason: cmp.Or(v.reason, reasonUnsupportedField)})
	}
}

// settingPolicy is how nodelet treats a kubelet setting that it does not have.
type settingPolicy struct {
	// equivalent is the value that matches nodelet's behavior, and needs no warning.
	equivalent string
	reason     string
	// rejected makes the setting an error in kubelet mode, because ignoring it would affect security or do harm.
	rejected bool
}

func policyFor(path string) settingPolicy {
	switch path {
	case "authentication.anonymous.enabled":
		return settingPolicy{"false", "nodelet serves no anonymous clients", true}
	case "authorization.mode":
		return settingPolicy{"Webhook", "nodelet always asks the cluster to authorize a request", true}
	case "readOnlyPort":
		return settingPolicy{"0", "nodelet has no unauthenticated read-only port", true}
	case "defaultPodSysctls":
		return settingPolicy{"", "nodelet sets only the sysctls in the spec of a pod", true}
	case "userNamespaces.idsPerPod":
		return settingPolicy{"65536", "nodelet maps 65536 IDs per pod", true}
	case "runOnce":
		return settingPolicy{"false", "nodelet does not exit after starting the static pods", true}
	case "protectKernelDefaults":
		return settingPolicy{equivalent: "true", reason: "nodelet never changes the kernel's memory and panic settings"}
	case "enableSystemLogHandler", "enableSystemLogQuery", "enableDebugFlagsHandler", "enableContentionProfiling":
		return settingPolicy{equivalent: "false", reason: "nodelet does not serve this endpoint"}
	case "makeIPTablesUtilChains":
		return settingPolicy{equivalent: "false", reason: "nodelet creates no iptables chains; kube-proxy creates those that it needs"}
	case "failSwapOn", "failCgroupV1":
		return settingPolicy{equivalent: "false", reason: "nodelet runs with swap and with cgroup v1"}
	case "cpuManagerPolicy", "topologyManagerPolicy":
		return settingPolicy{equivalent: "none", reason: "nodelet does not bind containers to CPUs or NUMA nodes"}
	case "memoryManagerPolicy":
		return settingPolicy{equivalent: "None", reason: "nodelet does not bind containers to NUMA nodes"}
	case "oomScoreAdj":
		return settingPolicy{reason: "set OOMScoreAdjust in the systemd unit"}
	case "logging.flushFrequency":
		return settingPolicy{equivalent: "0"}
	}
	return settingPolicy{}
}

func (d *decoder) ignoreObject(n *yaml3.Node, s *schema, path string) {
	d.forEachField(n, path, func(key, n *yaml3.Node) {
		if s.fields[key.Value] == nil {
			d.reportUnknownField(key, s, path)
			return
		}
		d.ignore(key, n, s.fields[key.Value], join(path, key.Value))
	})
}

// rejectUnknownFields rejects unknown fields in a list item. It records no ignored fields, because the whole list is reported.
func (d *decoder) rejectUnknownFields(n *yaml3.Node, s *schema, path string) {
	before := len(d.ignored)
	d.ignoreObject(n, s, path)
	d.ignored = d.ignored[:before]
}
