package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

func TestDNSRefusesLineBreaksInOptions(t *testing.T) {
	for _, option := range []corev1.PodDNSConfigOption{{Name: "a\nsearch b"}, {Name: "ndots", Value: new("1\nsearch b")}} {
		p := &corev1.Pod{Spec: corev1.PodSpec{DNSConfig: &corev1.PodDNSConfig{Options: []corev1.PodDNSConfigOption{option}}}}
		_, _, err := DNS(p, Node{})
		require.ErrorContains(t, err, `\nsearch b" contains a control character`)
	}
}
