package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Taint is a taint with which the node registers.
type Taint struct {
	// Key is the taint key, a qualified name such as example.com/dedicated. It is required.
	Key string `json:"key"`
	// Value is the taint value, with the syntax of a label value. It may be empty.
	Value string `json:"value,omitempty"`
	// Effect is NoSchedule, PreferNoSchedule or NoExecute.
	Effect string `json:"effect"`
}

// Authentication configures how clients of the kubelet API authenticate.
type Authentication struct {
	// X509 configures authentication with client certificates.
	X509 X509 `json:"x509,omitzero"`
	// Webhook configures token authentication by the API server.
	Webhook WebhookAuthentication `json:"webhook,omitzero"`
}

// X509 configures client certificates.
type X509 struct {
	// ClientCAFile is the absolute path of the CA bundle that verifies client certificates. Empty accepts no client
	// certificate.
	ClientCAFile string `json:"clientCAFile,omitempty"`
}

// WebhookAuthentication configures tokens.
type WebhookAuthentication struct {
	// Enabled accepts bearer tokens; unset means true.
	Enabled *bool `json:"enabled,omitempty"`
	// CacheTTL is how long a successful token review is cached. Unset means 2m, and 0s disables caching.
	CacheTTL *metav1.Duration `json:"cacheTTL,omitempty"`
}

// CloudExternal is the only cloud provider: a cloud controller manager in the cluster.
const CloudExternal = "external"

// JoinsCluster reports whether the node is configured to join a cluster.
func (c *Configuration) JoinsCluster() bool { return c.Kubeconfig != "" }

// CertDir returns the directory of the node's certificates.
func (c *Configuration) CertDir() string {
	return cmp.Or(c.CertDirectory, filepath.Join(c.RootDirectory, "pki"))
}

// IsOff reports whether a setting that defaults to true is explicitly false.
func IsOff(setting *bool) bool { return setting != nil && !*setting }

// NodeIPs returns the addresses in nodeIP, or nil if it is unset.
func (c *Configuration) NodeIPs() []string {
	if c.NodeIP == "" {
		return nil
	}
	return strings.Split(c.NodeIP, ",")
}

func (c *Configuration) checkCluster(l *errorList) {
	l.check(c.BootstrapKubeconfig == "" || c.Kubeconfig != "", "bootstrapKubeconfig",
		"requires kubeconfig, the path to write the credentials to")
	l.check((c.TLSCertFile == "") == (c.TLSPrivateKeyFile == ""), "tlsCertFile", "must be set together with tlsPrivateKeyFile")
	l.check(c.CloudProvider == "" || c.CloudProvider == CloudExternal, "cloudProvider", "%q is neither empty nor external", c.CloudProvider)
	families := map[bool]int{}
	for _, text := range c.NodeIPs() {
		ip, err := netip.ParseAddr(text)
		l.check(err == nil && !ip.IsUnspecified(), "nodeIP", "%q is not the IP address of a machine", text)
		families[ip.Is4()]++
	}
	l.check(families[true] <= 1 && families[false] <= 1, "nodeIP", "%q has more than one address of a family", c.NodeIP)
	_, err := netip.ParseAddr(c.Address)
	l.check(err == nil, "address", "%q is not an IP address", c.Address)
	l.check(c.Port > 0 && c.Port < 1<<16, "port", "%d is not a port", c.Port)
	l.check(c.NodeStatusReportFrequency.Duration >= time.Second, "nodeStatusReportFrequency", "%s is less than a second",
		c.NodeStatusReportFrequency.Duration)
	l.check(c.NodeLeaseDurationSeconds > 0, "nodeLeaseDurationSeconds", "%d is less than one", c.NodeLeaseDurationSeconds)
	effects := []string{string(corev1.TaintEffectNoSchedule), string(corev1.TaintEffectPreferNoSchedule), string(corev1.TaintEffectNoExecute)}
	for i, t := range c.RegisterWithTaints {
		field := fmt.Sprintf("registerWithTaints[%d]", i)
		for _, message := range content.IsLabelKey(t.Key) {
			l.check(false, field+".key", "%s", message)
		}
		for _, message := range content.IsLabelValue(t.Value) {
			l.check(false, field+".value", "%s", message)
		}
		l.check(slices.Contains(effects, t.Effect), field+".effect", "%q is not one of %s", t.Effect, strings.Join(effects, ", "))
	}
}
